"""redis-cli and redis-benchmark work through a follower."""

import csv
import re
import subprocess

import pytest
from harness.programs import TIMEOUT, tool

pytestmark = pytest.mark.needs_redis

#: All tests of redis-benchmark except XADD and the longer LRANGEs.
BENCHMARKS = "PING_INLINE,PING_MBULK,SET,GET,INCR,LPUSH,RPUSH,LPOP,RPOP,SADD,HSET,SPOP,ZADD,ZPOPMIN,LRANGE_100,MSET"


def run(name, tenant, *arguments, stdin=b""):
    host, port = tenant.address
    command = [tool(name), "-h", host, "-p", str(port), "-a", tenant.token, *arguments]
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=3 * TIMEOUT, check=False)
    assert done.returncode == 0, done
    return done.stdout.decode(), done.stderr.decode()


def cli(tenant, *arguments, stdin=b""):
    stdout, stderr = run("redis-cli", tenant, "--no-auth-warning", *arguments, stdin=stdin)
    assert stderr == ""
    return stdout


@pytest.mark.parametrize("pipeline", [1, 10])
def test_benchmark_runs_without_an_error(tenant, pipeline):
    stdout, stderr = run("redis-benchmark", tenant, "-t", BENCHMARKS, "-n", "100", "-c", "10", "-P", str(pipeline), "--csv")
    # It reads the persistence settings for its report, and continues without them.
    assert [line for line in stderr.splitlines() if "CONFIG" not in line] == []
    assert {row["test"].split()[0] for row in csv.DictReader(stdout.splitlines())} == set(BENCHMARKS.split(","))
    assert int(cli(tenant, "GET", "counter:__rand_int__")) >= 100


def test_scan_lists_the_keys_that_a_pipe_has_written(tenant):
    keys = [f"key:{number:04}" for number in range(2500)]
    commands = "".join(f"*3\r\n$3\r\nSET\r\n$8\r\n{key}\r\n$1\r\nx\r\n" for key in keys)
    assert "errors: 0, replies: 2500" in cli(tenant, "--pipe", "--pipe-timeout", "0", stdin=commands.encode())
    assert sorted(cli(tenant, "--scan").split()) == keys
    assert sorted(cli(tenant, "--scan", "--pattern", "key:01?7").split()) == keys[107:200:10]


def test_bigkeys_finds_the_largest_key_of_each_type(tenant):
    cli(tenant, stdin=b"MSET small x string abcde\nRPUSH list a b c d\nSADD set a b c\nHSET hash a 1 b 2\nZADD zset 1 a\n")
    found = re.findall(r"^Biggest +(\w+) found ['\"]+\1['\"]+ has (\d+)", cli(tenant, "--bigkeys"), re.MULTILINE)
    assert dict(found) == {"string": "5", "list": "4", "set": "3", "hash": "2", "zset": "1"}
