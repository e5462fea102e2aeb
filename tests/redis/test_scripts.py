"""Scripts get the replies of Redis 7.0, and stay within their sandbox."""

import contextlib
import hashlib
import os
import re
import shutil
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from harness.ports import free_ports
from harness.programs import TIMEOUT, background, built, tool, wait_for
from harness.redis_group import RedisGroup

#: One script per line, run in this order. " ~ " stands for a line break.
SCRIPTS = r"""
return
return {1, -2.9, 2^53, 'a\0\255', true, false, {}, {{7}}, type, cjson.null, nil, 5}, 6
return {KEYS, ARGV, _G.ARGV[2] + 1, _VERSION}
return {{ok = 'two\r\nlines'}, {err = 'CODE text'}, {ok = 1}, {err = 'A b', ok = 'c'}}
return {{double = 0.1}, {map = {a = {1}}}, {set = {a = 0}}, {verbatim_string = {format = 'txt', string = 'v'}}}
return setmetatable({1}, {__index = function() return 'x' end})
return {redis.status_reply('FINE'), redis.status_reply(), redis.status_reply(1), redis.error_reply('a', 'b')}
return {redis.error_reply('word'), redis.error_reply('MY text'), redis.error_reply('-MY text\r\n'), redis.error_reply('')}
return {redis.sha1hex(''), redis.sha1hex(ARGV[1]), redis.sha1hex(12), redis.replicate_commands()}
redis.sha1hex()
redis.setresp(2) return redis.log(redis.LOG_DEBUG, 'text')
redis.log(1)
redis.log('a', 'b')
return {redis.call('set', KEYS[1], ARGV[1]).ok, redis.call('GET', KEYS[1]), redis.call('get', 'absent') == false}
redis.call('rpush', 'list', 1, 0.1, 1e15, 1e17, 2^63, 1/0, 1798537684123) return redis.call('lrange', 'list', 0, -1)
redis.call('hset', 'hash', 'a', 1) redis.call('sadd', 'set', 1) return {redis.call('hgetall', 'hash'), redis.call('smembers', 'set')}
return {redis.call('zincrby', 'zset', 0.1, 'a'), redis.call('zrange', 'zset', 0, -1, 'withscores'), redis.call('zpopmin', 'zset', 1)}
return {redis.call('lpop', 'absent', 2) == false, #redis.call('time')}
local t = {} for i = 1, 7000 do t[i] = 'e' .. i end return redis.call('rpush', 'long', unpack(t))
redis.call('select', 1) return redis.call('exists', 'list')
return redis.call('exists', 'list')
local a ~ ~ return redis.call('incr', KEYS[1])
local function f() ~ redis.call('get', 'list') ~ end ~ f()
redis.call('incr', 'n') ~ redis.call( ~ 'get', 'list') ~ redis.call('incr', 'n') ~ return redis.call('incr', 'n')
local call = redis.call ~ for _, key in ipairs({'n', 'list', 'n'}) do ~ call('incr', unpack({key})) ~ end ~ error('later')
redis.call('get', 'list') ~ pcall(function() return redis.call('incr', 'n') end)
return redis.call('get', 'n')
return redis.pcall('get', 'list')
return {redis.pcall('incr', KEYS[1]).err, pcall(redis.call, 'get', 'list')}
return {xpcall(function() redis.call('get', 'list') end, function(e) return e.err end)}
return {pcall(function(...) return select('#', ...), ... end, 1, 2)}
redis.call()
redis.call('get', {})
return redis.pcall('set', 'a', nil)
redis.call('nothing')
redis.call('get')
redis.call('multi')
redis.call('eval', 'return 1', 0)
redis.call('subscribe', 'a')
redis.call('auth', 'a')
local a ~ error('text')
error({err = 'CODE text'})
error(7, 0)
error()
assert(false, 'text')
return {} + 1
table.insert(nil, 1)
local function f() return 1 + f() end return f()
return +
a = 1
tostring = 1
redis.call = 1
rawset(_G, 'a', 1)
table.insert(math, 1)
return absent
return {string.format('%5.2f %d %q', 1/3, 2^40, 'a'), ('abc'):upper(), tostring(1e15), tonumber('ff', 16), ('a b'):gsub('%w', '%0%0')}
local t = {3, 1} table.insert(t, 2) table.insert(t, 1, 9) table.sort(t) return {table.concat(t, ','), table.getn(t), unpack(t, 2, 3)}
return {math.floor(-1.5), math.fmod(7, 4), math.pow(2, 10), math.random(4, 4), math.random() < 1, collectgarbage('count') > 0}
return unpack({}, 1, 1e6)
local f = coroutine.wrap(function(a) return coroutine.yield(redis.call('echo', a)) end) return {f('a'), f('b')}
return cjson.encode({1, 0.1, 1/3, 1e14, 2^53, 'a/"\\\n\1\127\255', true, cjson.null, {}, {a = {}}, {[3] = 1}, {[1.5] = 1}, {[0] = 1}})
return cjson.encode({[11] = 1})
return cjson.encode(1/0)
return cjson.encode({type})
return cjson.encode({[true] = 1})
local t = {} t[1] = t return cjson.encode(t)
return cjson.encode(cjson.decode(' {"a" : [1, -2.5e3, null, false, [], "\\u00e9\\ud83d\\ude00\\u0000\\/\\t\255"]} '))
return {cjson.decode('null') == cjson.null, cjson.decode(12), (pcall(cjson.decode, '{')), type(select(2, pcall(cjson.decode, '{')))}
return #cjson.encode(cjson.decode(('['):rep(1000) .. (']'):rep(1000)))
return cjson.decode(('['):rep(1001))
return cjson.decode(false)
""".strip().splitlines()
INVALID_JSON = ["", "{", "[1,]", "[1 2]", '{"a" 1}', '{"a":1]', "{1:2}", "1 true", '"a', r'"\x"', r'"\ud83d"', "nul", "-", "text"]
ENDLESS = "redis.call('set', 'key', 1) while true do end"
MEBIBYTE = "local s = ('x'):rep(1024):rep(1024)"


def set_request_timeout(node, milliseconds):
    settings = wait_for("the settings", lambda: node.admin("GET", "settings").json().get("settings"))
    settings |= {"requestTimeoutMs": milliseconds, "maxRequestTimeoutMs": 60000}
    wait_for("the settings", lambda: node.admin("PUT", "settings", json=settings).is_success)


@contextlib.contextmanager
def single_member(directory, **options):
    """The longest request timeout lets a script use its CPU time on an overloaded machine."""
    with RedisGroup(directory, size=1, **options) as started:
        set_request_timeout(started, 60000)
        yield started


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with single_member(tmp_path_factory.mktemp("scripts")) as started:
        yield started


@pytest.fixture
def client(node):
    with node.new_tenant().client() as connected:
        yield connected


def stat(pid):
    """Returns the fields of /proc/PID/stat from the state on, or nothing once the process is reaped."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    except OSError:
        return []


def children(node):
    return {int(pid) for pid in os.listdir("/proc") if pid.isdigit() and stat(pid)[1:2] == [str(node.members[0].process.pid)]}


def start_child(node, client):
    """Returns the process of a tenant that had none."""
    before = children(node)
    # A child that was slow is ended after its script.
    for _ in range(200):
        wait_for("a script's result", lambda: client.eval("return 1", 0))
        if new := children(node) - before:
            return new.pop()
    pytest.fail("the scripts ran without a new child")


def stop_slow_child(node):
    """Waits for a child with a lower priority than the member, and stops it before it reaches the CPU limit."""
    nice = int(stat(node.members[0].process.pid)[16])
    [child] = wait_for("a lower priority", lambda: [pid for pid in children(node) if (fields := stat(pid)) and int(fields[16]) > nice])
    os.kill(child, signal.SIGSTOP)
    return child


@pytest.mark.parametrize("mode", ["delete", "release"])
def test_executor_and_child_end_with_their_tenant(node, mode):
    kept, deleted = node.new_tenant(), node.new_tenant()
    with kept.client() as client:
        script = client.script_load("return 7")
    with deleted.client() as client:
        child = start_child(node, client)

    uid = node.admin("GET", f"tenants/{deleted.name}").json()["config"]["uid"]
    assert node.admin("DELETE", f"tenants/{deleted.name}", params={"uid": uid, "mode": mode}).is_success
    wait_for("the end of the deleted tenant's child", lambda: not stat(child))
    with kept.client() as client:
        assert client.evalsha(script, 0) == 7


def raw_replies(address, commands):
    with socket.create_connection(address, TIMEOUT) as connection, connection.makefile("rb") as lines:
        for command in commands:
            connection.sendall(b"".join(redis.Connection().pack_commands([command, ("ECHO", "end")])))
            yield b"".join(iter(lines.__next__, b"end\r\n")).removesuffix(b"$3\r\n")


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.interop
def test_scripts_get_the_replies_of_redis(node, tmp_path, protocol):
    tenant, [port], log = node.new_tenant(), free_ports(1), tmp_path / "redis.log"
    sha = hashlib.sha1(b"return ARGV").hexdigest()
    scripts = [script.replace("~ ", "\n") for script in SCRIPTS] + [f"cjson.decode([=[{text}]=])" for text in INVALID_JSON]
    commands = [
        ("HELLO", protocol, "AUTH", "default", tenant.token),
        *(("EVAL", script, 1, b"key\xff", b"\0\r\n\xfe", 41) for script in scripts),
        *(("EVAL", "return 1", count) for count in (-1, 1, "x")),
        ("EVALSHA", sha, 0),
        ("SCRIPT", "LOAD", "return +"),
        ("SCRIPT", "LOAD", "return ARGV"),
        ("SCRIPT", "EXISTS", sha, hashlib.sha1(b"return +").hexdigest()),
        ("EVALSHA", sha.upper(), 1, "a", "b"),
        ("SCRIPT", "FLUSH"),
        ("EVALSHA", sha, 0),
        ("EVAL", "return ARGV", 0),
        ("EVALSHA", sha, 0, "a"),
    ]
    with background([tool("redis-7.0"), "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--logfile", log], cwd=tmp_path):
        wait_for("Redis", lambda: log.exists() and "Ready to accept connections" in log.read_text())
        _hello, *results = zip(commands, raw_replies(tenant.address, commands), raw_replies(("127.0.0.1", port), commands), strict=True)
    differences = [f"{command[:3]}: {actual} instead of {expected}" for command, actual, expected in results if actual != expected]
    assert not differences, "\n".join(differences)


@pytest.mark.parametrize(
    "rest",
    [
        "redis.call('set', 'b', 1)",
        "return redis.call('set', unpack({'b', 1}))",
        "for i = 1, 5000 do redis.call('set', 'b', i) end",
        "while not pcall(redis.call, 'set', 'b', 1) do end",
        "while true do end",
        "string.find(('a'):rep(900000), ('a?'):rep(900000))",
        f"{MEBIBYTE} s:rep(21)",
    ],
)
def test_error_ends_the_script_and_keeps_earlier_writes(client, rest):
    with pytest.raises(redis.ResponseError, match=r"^WRONGTYPE .* on @user_script:2\.$"):
        client.eval(f"redis.call('set', 'a', 1)\nredis.call('lpop', 'a')\n{rest}", 0)
    assert client.eval("return redis.call('mget', 'a', 'b')", 0) == [b"1", None]


@pytest.mark.parametrize("catch", ["pcall(f)", "xpcall(f, type)", "coroutine.resume(coroutine.create(f))", "load(f)"])
def test_error_of_a_statement_can_be_caught(client, catch):
    assert client.eval(f"local function f() redis.call('get') end\nreturn not {catch}", 0) == 1


def test_loaded_code_gets_the_replies_of_its_commands(client):
    assert client.eval("\nreturn loadstring([[return redis.call('echo', 'a')]])()", 0) == b"a"


@pytest.mark.parametrize("prefix", ["", "unpack({})"])
def test_member_answers_only_commands_whose_reply_is_used(node, client, prefix):
    # The counter of the process would include the writes of a child that ends meanwhile, as a slow one does.
    def writes_by_thread():
        counts = {}
        for counters in Path(f"/proc/{node.members[0].process.pid}/task").glob("*/io"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                counts[counters] = int(re.search(r"syscw: (\d+)", counters.read_text())[1])
        return counts

    def writes(assignment):
        before = writes_by_thread()
        client.eval(f"{prefix}\nfor i = 1, 1000 do {assignment} redis.call('echo', i) end", 0)
        return sum(count - before.get(thread, 0) for thread, count in writes_by_thread().items())

    assert writes("") < 500 < writes("local reply =")


def test_failed_statement_keeps_the_child(node, client):
    child = start_child(node, client)
    with pytest.raises(redis.ResponseError, match="Wrong number"):
        client.eval("redis.call('get')\nreturn redis.call('ping')", 0)
    assert client.eval("return 1", 0) == 1
    assert stat(child)[:1] in (["R"], ["S"])


def test_child_is_stopped_while_its_statement_runs(node, client):
    client.mset({"a": "a" * 1500, "b": "b" * 1500})
    script = "for i = 1, 3 do redis.call('lcs', 'a', 'b') end redis.call('get') while true do end"

    # On a busy machine, the samples can miss one run.
    def is_seen_stopped():
        child = start_child(node, client)
        states = set()
        with ThreadPoolExecutor() as threads:
            result = threads.submit(client.eval, script, 0)
            while not result.done():
                states.update(stat(child)[:1])
        assert "Wrong number" in str(result.exception())
        return "T" in states

    wait_for("a stopped child", is_seen_stopped)


def test_script_after_an_aborted_one_gets_its_own_reply(node):
    client = node.new_tenant(maxValueSize=100).client()
    with pytest.raises(redis.ResponseError):
        client.eval("redis.call('set', 'a', 1) redis.pcall('set', 'b', ARGV[1]) return 1", 0, "x" * 101)
    assert client.eval("return {2, redis.call('get', 'a')}", 0) == [2, None]


@pytest.mark.parametrize(
    ("script", "message"),
    [
        pytest.param("while true do pcall(function() while true do end end) end", "1 s of CPU time", id="endless"),
        pytest.param("string.find(('a'):rep(99), ('a*'):rep(30) .. 'b')", "1 s of CPU time", id="pattern"),
        pytest.param("string.find(('a'):rep(900000), ('a?'):rep(900000))", "crashed", id="stack"),
        pytest.param(f"{MEBIBYTE} local t = {{}} for i = 1, 21 do t[i] = s .. i end", "20 MiB of memory", id="memory"),
        pytest.param(f"{MEBIBYTE} pcall(string.rep, s, 21)", "20 MiB of memory", id="caught-memory"),
        pytest.param(f"{MEBIBYTE} local t = {{s}} t[2], t[3] = t, t return t", "exceeds 20 MiB", id="reply"),
    ],
)
def test_script_over_a_limit_fails_alone_and_writes_nothing(client, script, message):
    pipeline = client.pipeline(transaction=False).incr("count").eval(f"redis.call('set', 'key', 1) {script}", 0)
    before, error, after = pipeline.eval("return redis.call('incr', 'count')", 0).execute(raise_on_error=False)
    assert message in str(error)
    assert (before, after, client.get("key")) == (1, 2, None)


def test_garbage_and_cached_scripts_leave_the_heap_free(client):
    pipeline = client.pipeline(transaction=False)
    for number in [*range(300), 0]:
        pipeline.eval(f"return {number}", 0)
    assert pipeline.execute() == [*range(300), 0]
    assert client.eval(f"{MEBIBYTE} local t = {{}} for i = 1, 40 do t[i % 6 + 1] = s .. i end return #t", 0) == 6
    value = bytes(range(256)) * 4000
    assert client.eval("redis.call('set', 'key', ARGV[1]) return redis.call('get', 'key')", 0, value) == value


def test_slow_script_blocks_no_neighbour_and_its_killed_child_fails_one_command(node, client):
    start_child(node, client)
    with ThreadPoolExecutor() as threads, node.new_tenant().client() as neighbour:
        result = threads.submit(client.eval, ENDLESS, 0)
        child = stop_slow_child(node)
        assert neighbour.eval("return redis.call('incr', 'key')", 0) == 1
        os.kill(child, signal.SIGKILL)
        assert "was killed" in str(result.exception())
    assert client.eval("return redis.call('exists', 'key')", 0) == 0


def test_child_of_a_slow_script_is_replaced(node, client):
    child = start_child(node, client)
    assert client.eval("for i = 1, 10 do redis.call('ping') for j = 1, 2e6 do end end return 1", 0) == 1
    wait_for("the end of the child", lambda: not stat(child))


def test_child_killed_while_idle_costs_no_command(node, client):
    child = start_child(node, client)
    os.kill(child, signal.SIGKILL)
    assert client.eval("return redis.call('incr', 'key')", 0) == 1
    wait_for("the child to be reaped", lambda: not stat(child))


def test_child_that_does_not_read_fails_at_the_request_timeout(node, client):
    os.kill(start_child(node, client), signal.SIGSTOP)

    def times_out():
        [result] = client.pipeline(transaction=False).eval("return 1", 0, bytes(1_000_000)).execute(raise_on_error=False)
        assert isinstance(result, redis.ResponseError)
        return "TRYAGAIN" not in str(result) and str(result)

    set_request_timeout(node, 1500)
    try:
        # Waiting for longer than the CPU limit does not exceed it.
        assert "request timeout" in wait_for("the script to start", times_out)
    finally:
        set_request_timeout(node, 60000)
    assert client.eval("return 1", 0) == 1


def test_child_starts_from_a_deleted_binary_and_dies_with_the_member(tmp_path):
    program = Path(shutil.copy(built("kvnode"), tmp_path))
    with single_member(tmp_path, program=[program]) as node, node.new_tenant().client() as client, ThreadPoolExecutor() as threads:
        program.unlink()
        start_child(node, client)
        threads.submit(client.eval, ENDLESS, 0)
        child = stop_slow_child(node)
        # The kernel itself would end a stopped orphan.
        os.kill(child, signal.SIGCONT)
        node.members[0].kill()
        try:
            # The kernel sends the signal before the member can be reaped, and it stays pending until the child is reaped too.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                pending = int(re.search(r"ShdPnd:\s+(\w+)", Path(f"/proc/{child}/status").read_text())[1], 16)
                assert pending >> (signal.SIGKILL - 1) & 1 or stat(child)[:1] in ([], ["X"])
            wait_for("the end of the child", lambda: stat(child)[:1] in ([], ["Z"]), TIMEOUT / 3)
        except BaseException:
            os.kill(child, signal.SIGKILL)
            raise


def test_child_is_confined(node, client):
    child, member = Path(f"/proc/{start_child(node, client)}"), Path(f"/proc/{node.members[0].process.pid}")
    filters = [int(re.search(r"Seccomp_filters:\s+(\d+)", (process / "status").read_text())[1]) for process in (child, member)]
    assert filters[0] == filters[1] + 1
    limits = " ".join((child / "limits").read_text().split())
    assert "core file size 0 0" in limits
    assert f"data size {172 << 20} {172 << 20}" in limits
    assert int(re.search(r"VmData:\s+(\d+)", (child / "status").read_text())[1]) < 160 << 10
    assert (child / "environ").stat().st_uid == 0, "root owns the files of a process that cannot dump core"
    with contextlib.suppress(PermissionError):
        assert sorted(os.listdir(child / "fd")) == ["0", "1", "2"]
        assert (child / "environ").read_text() == f"MIMALLOC_ARENA_RESERVE=64MiB\0SCRIPT_BYTES={20 << 20}\0"


def test_unsafe_and_unsupported_features_are_refused(client):
    names = ["os", "io", "debug", "require", "loadfile", "dofile", "print"]
    refused = {f"return {name}": "nonexistent global" for name in names} | {
        "\x1bLuaQ\0\1\4\x08\4\x08\0": "attempt to load a binary chunk",
        "unpack({}, -2^31, 2^31 - 1)": "too many results",
    }
    for script, message in refused.items():
        with pytest.raises(redis.ResponseError, match=message):
            client.eval(script, 0)


@pytest.mark.parametrize(
    "change", ["t[1] = 1", "rawset(t, 1, 1)", "table.insert(t, 1)", "setmetatable(t, {__index = {1}})", "getmetatable(t).__index = {1}"]
)
def test_script_leaves_no_state(client, change):
    tables = "_G, redis, cjson, string, table, math, coroutine, getmetatable(''), getmetatable('').__index, KEYS, ARGV"
    tables += ", bit, struct, cmsgpack, getmetatable(_G), getfenv(pairs), rawget(_G, 'math'), (select(2, pairs(math)))"
    each = f"local found = {{}} for i, t in ipairs({{{tables}}}) do pcall(function() %s end) end return found"
    client.eval(each % change, 0)
    assert client.eval(each % "found[#found + 1] = t[1] and i", 0) == []


def test_random_seed_lasts_for_one_script(client):
    draw = "return {math.random(1e9), math.random(1e9)}"
    seeded, unseeded, seeded_again, unseeded_again = (client.eval(script, 0) for script in [f"math.randomseed(1) {draw}", draw] * 2)
    assert seeded == seeded_again
    assert unseeded != unseeded_again


def test_tenants_keep_their_children_and_share_no_child_and_no_script(tmp_path):
    with single_member(tmp_path) as node, contextlib.ExitStack() as stack, ThreadPoolExecutor(11) as threads:
        clients = [stack.enter_context(node.new_tenant().client()) for _ in range(11)]
        started = {start_child(node, client) for client in clients}
        assert len(started) == 11
        counts = threads.map(lambda client: [client.eval("return redis.call('incr', 'key')", 0) for _ in range(5)], clients)
        assert list(counts) == [[1, 2, 3, 4, 5]] * 11
        assert children(node) == started
        with pytest.raises(redis.exceptions.NoScriptError):
            clients[1].evalsha(clients[0].script_load("return 'private'"), 0)


def test_idle_children_take_a_fifth_of_the_memory_limit(tmp_path):
    def idle_kibibytes():
        with contextlib.suppress(OSError, TypeError):
            return sum(int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) for pid in children(node))

    with single_member(tmp_path, flags=["--memory-limit=320Mi"]) as node:
        for _ in range(45):
            with node.new_tenant().client() as client:
                assert client.eval("return 1", 0) == 1
                assert client.eval("return #ARGV[1]", 0, bytes(500_000)) == 500_000
        assert 48 << 10 < wait_for("the end of evicted children", idle_kibibytes) < 72 << 10

        large = "local rows = {} for i = 1, 200000 do rows[i] = 'row' .. i end return #rows"
        assert node.new_tenant().client().eval(large, 0) == 200_000
        wait_for("the end of the children that a large one displaces", lambda: len(children(node)) <= 16)


def test_script_leaves_no_thread_of_the_member_bound_to_one_cpu(node):
    assert node.new_tenant().client().eval("return redis.call('INCR', 'n')", 0) == 1
    member = node.members[0].process.pid

    for thread in os.listdir(f"/proc/{member}/task"):
        with contextlib.suppress(ProcessLookupError):
            assert os.sched_getaffinity(int(thread)) == os.sched_getaffinity(0)
