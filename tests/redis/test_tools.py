"""redis-cli, redis-benchmark and redis_exporter work through a follower."""

import contextlib
import csv
import os
import pty
import re
import select
import subprocess
import termios

import httpx
import pytest
from harness.ports import free_ports
from harness.programs import TIMEOUT, background, repeatedly, tool, wait_for
from harness.redis_wire import Wire

pytestmark = pytest.mark.interop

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
    assert stderr == ""
    assert {row["test"].split()[0] for row in csv.DictReader(stdout.splitlines())} == set(BENCHMARKS.split(","))
    assert int(cli(tenant, "GET", "counter:__rand_int__")) >= 100


def test_scan_lists_the_keys_that_a_pipe_has_written(tenant):
    keys = [f"key:{number:04}" for number in range(2500)]
    commands = "".join(f"*3\r\n$3\r\nSET\r\n$8\r\n{key}\r\n$1\r\nx\r\n" for key in keys)
    assert "errors: 0, replies: 2500" in cli(tenant, "--pipe", "--pipe-timeout", "0", stdin=commands.encode())
    assert sorted(cli(tenant, "--scan").split()) == keys
    assert sorted(cli(tenant, "--scan", "--pattern", "key:01?7").split()) == keys[107:200:10]


#: The keys of `filled`, and the text of their records.
RECORDS = {"small": "x", "string": "abcde", "list": '["a","b","c","d"]', "set": '["a","b","c"]', "hash": '{"a":"1","b":"2"}', "zset": '{"a":1}'}


@pytest.fixture
def filled(tenant, new_tenant):
    """A tenant with six keys, one expiry, two hits, one miss and one blocked connection. Another tenant is busy."""
    wire, neighbour = Wire(tenant), Wire(new_tenant())
    wire.pipeline("MSET small x string abcde", "RPUSH list a b c d", "SADD set a b c", "HSET hash a 1 b 2", "ZADD zset 1 a")
    wire.send("EXPIRE small 3600", "GET small", "MGET string absent", "BLPOP queue 0")
    assert [wire.read() for _ in range(3)] == [":1", b"x", [b"abcde", "$-1"]]
    with repeatedly(lambda: neighbour.pipeline("APPEND string longer", "RPUSH list a b c d e", "STRLEN string", "GET absent"), 0.01):
        yield tenant


def used_bytes(group, tenant):
    return group.request("GET", "usage", tenant.name).json()["storage"]["used"]


@contextlib.contextmanager
def terminal(tenant, *arguments):
    """Runs redis-cli in a terminal. Yields a function that types a text, and waits for a pattern in the output."""
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, 200))

    def expect(pattern, typed=""):
        os.write(ours, typed.encode())
        text = ""
        while not (found := re.search(pattern, text)):
            assert len(text) < 50_000 and select.select([ours], [], [], TIMEOUT)[0], text
            text += os.read(ours, 4096).decode()
        return found

    command = [tool("redis-cli"), "-u", tenant.url, *arguments]
    environment = {"TERM": "xterm", "REDISCLI_HISTFILE": "/dev/null"}
    with open(ours), open(theirs), background(command, stdin=theirs, stdout=theirs, stderr=theirs, env=environment):
        yield expect


def test_bigkeys_and_memkeys_find_the_largest_key_of_each_type(filled):
    biggest = re.compile(r"^Biggest +(\w+) found ['\"]+\1['\"]+ has (\d+)", re.MULTILINE)
    assert dict(biggest.findall(cli(filled, "--bigkeys"))) == {"string": "5", "list": "4", "set": "3", "hash": "2", "zset": "1"}
    assert dict(biggest.findall(cli(filled, "--memkeys"))) == {key: str(len(key + text)) for key, text in RECORDS.items() if key != "small"}


def test_stat_shows_the_figures_of_the_tenant(group, filled):
    with terminal(filled, "--stat", "-i", "0.05") as expect:
        # Keys, memory, clients, one blocked client, requests with the one INFO since the last line, and connections.
        row = expect(r"\n(\d+) +(\S+) +(\d+) +1 +\d+ \(\+1\) +(\d+) *\r")
    assert row.groups() == ("6", f"{used_bytes(group, filled)}B", "2", "2")


def test_interactive_cli_has_help_and_hints(tenant):
    with terminal(tenant) as expect:
        expect(r"\d> ")
        expect(r"(?s)key field value.*summary.*\d> ", "help hset\r")
        expect("key start stop", "lrange ")
        expect("empty array", "a 0 -1\r")


@pytest.mark.slow  # The first run compiles the exporter.
def test_exporter_reports_the_figures_of_the_tenant(group, filled):
    listen = f"127.0.0.1:{free_ports(1)[0]}"
    flags = [f"--redis.addr={filled.url}", f"--web.listen-address={listen}", "--export-client-list", "--check-single-keys=db0=list"]
    with background([tool("redis_exporter"), *flags]), httpx.Client(trust_env=False, timeout=TIMEOUT) as http:
        text = wait_for("the exporter", lambda: http.get(f"http://{listen}/metrics").text, retry_on=httpx.ConnectError)
    found = {name: float(value) for name, value in re.findall(r"^redis_(.+) (\S+)$", text, re.MULTILINE)}
    expected = {
        "up": 1,
        'exporter_last_scrape_error{err=""}': 0,
        'db_keys{db="db0"}': 6,
        'db_keys_expiring{db="db0"}': 1,
        'db_keys{db="db15"}': 0,
        "keyspace_hits_total": 2,
        "keyspace_misses_total": 1,
        "connected_clients": 2,
        "connections_received_total": 2,
        "blocked_clients": 1,
        "connected_slaves": 2,
        "memory_used_bytes": used_bytes(group, filled),
        "memory_used_peak_bytes": used_bytes(group, filled),
        "memory_max_bytes": group.admin("GET", f"tenants/{filled.name}").json()["config"]["limits"]["quotaStorage"],
        'commands_total{cmd="rpush"}': 1,
        'key_size{db="db0",key="list"}': 4,
        'key_memory_usage_bytes{db="db0",key="list"}': len("list" + RECORDS["list"]),
    }
    assert {name: found.get(name) for name in expected} == expected
    assert found["commands_processed_total"] == sum(value for name, value in found.items() if name.startswith("commands_total"))
    assert sum(name.startswith("connected_client_info{") for name in found) == 2
