"""Scripts see the libraries and the globals of Redis 7.0."""

import random

import pytest
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server
from harness.sizes import IS_FULL, seeds

#: Prints values exactly, because a reply drops fractions and ends at nil. Sorts by digest, because Redis compares strings by its locale.
SHOW = """
local function show(...)
  local parts = {}
  for i = 1, select('#', ...) do
    local value = select(i, ...)
    if type(value) == 'table' then
      local fields = {}
      for key, field in pairs(value) do local text = show(key, field) fields[#fields + 1] = redis.sha1hex(text) .. text end
      table.sort(fields)
      for j = 1, #fields do fields[j] = fields[j]:sub(41) end
      parts[i] = '{' .. table.concat(fields, '; ') .. '}'
    elseif type(value) == 'number' then parts[i] = ('%.17g'):format(value)
    elseif type(value) == 'string' then parts[i] = '"' .. value .. '"'
    else parts[i] = type(value) == 'function' and 'function' or tostring(value) end
  end
  return table.concat(parts, ', ')
end
""".replace("\n", " ")

#: One script per line, run in this order. " ~ " stands for a line break.
ENVIRONMENT = r"""
return show(math, string, table, coroutine, bit, struct, cjson, cjson.new(), cmsgpack._NAME, cmsgpack._VERSION)
local t = {} for k, v in pairs(_G) do t[k] = type(v) end t.__redis__err__handler = nil return show(t)
local t = {} for k, v in next, redis do t[k] = v end t.acl_check_cmd, t.REDIS_VERSION, t.REDIS_VERSION_NUM = nil return show(t)
return show(rawget(_G, 'cjson') == cjson, rawget(_G, '_G') == _G, rawget(_G, 'absent'), rawget(math, 'pi'), rawget(_G, 'KEYS'), next({}))
local t = {} table.foreach(bit, function(k, v) t[k] = v end) return show(t, select('#', pairs(math)), select(2, pairs(math)) == math)
return show(getmetatable(_G), getmetatable(math), getmetatable(''), getmetatable(setmetatable({}, {__metatable = false})))
local a ~ setmetatable(_G, {})
local a ~ setmetatable({})
local a ~ for _ in pairs(nil) do end
local a ~ next(1)
local a ~ rawget({})
local a ~ unpack(nil)
getmetatable(_G).__index = nil
return _G[{}]
return show(pcall(function() next(nil) end))
return show(gcinfo() > 0, type(newproxy()), type(string.dump(show)), collectgarbage('restart'), collectgarbage('setpause', 200))
collectgarbage('other')
return show(loadstring('return redis.call("echo", ...), _G')(1), loadstring('return +', '=name'))
return show(loadstring(string.dump(show)))
local a = loadstring('\n\nerror("text")', '=name')()
loadstring({})
local t = {2, ' + ', 'return 1'} return show(load(function() return table.remove(t) end)(), (load(function() return {} end)))
return show((load(function() error('text') end)))
load('return 1')
return show(getfenv() == _G, getfenv(0) == _G, getfenv(pairs) == _G, getfenv(type) == _G, setfenv(function() return a end, {a = 1})())
setfenv(1, setmetatable({}, {__index = _G})) a = 1 return show(getfenv())
setfenv(pairs, {})
setfenv(1)
getfenv(-1)
getfenv(99)
local function f() getfenv(2) end local function g() return f() end g()
return show(redis.set_repl(redis.REPL_NONE), redis.set_repl('x'), redis.breakpoint(), redis.debug(1))
local a ~ return redis.set_repl()
redis.set_repl(4)
redis.setresp()
redis.setresp(4)
redis.log(4, 'text')
redis.call('hset', 'h', 'a', 1, 'b', 2) redis.call('sadd', 's', 'a') redis.call('zadd', 'z', 0.5, 'a', 'inf', 'b')
redis.setresp(3) return show(redis.call('hgetall', 'h'), redis.call('smembers', 's'), redis.call('zrange', 'z', 0, -1, 'withscores'))
redis.setresp(3) return show(redis.call('get', 'absent'), redis.call('hmget', 'h', 'x', 'a'), redis.pcall('get', 'h').err)
redis.setresp(3) return show(redis.call('info', 'cluster'), redis.setresp(2), redis.call('hgetall', 'h'))
redis.setresp('3') return {true, false, redis.call('hgetall', 'h'), redis.call('zscore', 'z', 'a'), redis.call('smembers', 's')}
return {false, redis.call('zscore', 'z', 'a')}
redis.call('ping') ~ ~ return redis.call('get', unpack({'h'}))
local call = redis.call ~ ~ call('get', unpack({'h'}))
return show(redis.pcall('get', unpack({'h'})).err, redis.pcall(), redis.pcall('get', nil), pcall(redis.call, 'get', 'h'))
local t = {} for i = 1, 8000 do t[i] = i end return {select('#', unpack(t, 3)), select('#', unpack(t, 1, 7997)), (pcall(unpack, t))}
unpack({}, 1, 7998)
local other = bit.band ~ return other()
return show(pcall(bit.bnot, cjson.null))
return bit:bnot()
return cmsgpack.pack()
local t = {} t[1] = t return cmsgpack.pack(t)
local t = {} for i = 1, 65536 do t[i] = true end t = cmsgpack.pack(t) return {t:sub(1, 9), #cmsgpack.unpack(t)}
local s = ('x'):rep(65535) return {redis.sha1hex(cmsgpack.pack(s, s .. 'x')), #cmsgpack.unpack(cmsgpack.pack(s .. 'x'))}
return show(cmsgpack.unpack('\223\0\0\0\1\1\2\207\255\255\255\255\255\255\255\255'), pcall(cmsgpack.unpack, '\129\192\1'))
return cmsgpack.unpack(('\1'):rep(9000))
return cmsgpack.unpack(('\145'):rep(9000))
return struct.unpack(('b'):rep(9000), ('a'):rep(9000))
return show(struct.unpack('sc0dLc0', '2\0ab' .. struct.pack('dLc0', 0.1, 3, 'abc')))
return cjson.encode({[1798537684123] = 1})
local json = cjson.new() json.encode_number_precision(2) return {json.encode(1/3), cjson.encode(1/3)}
#!lua flags=no-writes ~ return {redis.call('hlen', 'h'), redis.pcall('publish', 'a', 1).err, redis.pcall('del', 'absent').err}
#!lua flags=allow-stale,no-writes ~ return redis.call('set', 'a', 1)
""".strip().splitlines()
SHEBANGS = [
    *("", "lua", "lua \r", " lua", "LUA", "lua5", "lua name=a", "lua 'flags", "lua\0", "lua flags=", "lua flags=x", "lua flags=no-writes,"),
    'lua\t"flags=no-writes" flags=allow-oom,allow-stale,no-cluster,allow-cross-slot-keys',
]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("lua"), size=1) as started:
        started.use_longest_timeout()
        yield started


@pytest.fixture
def client(node):
    with node.new_tenant().client(protocol=2) as connected:
        yield connected


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    with redis_server(tmp_path_factory.mktemp("reference")) as server, server.client(protocol=2) as connected:
        yield connected


def replies(client, scripts):
    pipeline = client.pipeline(transaction=False)
    for script in scripts:
        pipeline.eval(SHOW + script if "show" in script else script, 0)
    return [str(reply) if isinstance(reply, Exception) else reply for reply in pipeline.execute(raise_on_error=False)]


def assert_same_replies(client, reference, scripts):
    results = zip(scripts, replies(client, scripts), replies(reference, scripts), strict=True)
    differences = [f"{script}\n  {actual} instead of\n  {expected}" for script, actual, expected in results if actual != expected]
    assert not differences, "\n".join(differences[:10])


def literal(data):
    return "'" + "".join(f"\\{byte}" for byte in data) + "'"


def number(rng):
    boundary = rng.choice([1, -1]) * 2 ** rng.choice([0, 5, 7, 8, 15, 16, 31, 32, 53, 63, 64]) + rng.randint(-1, 1)
    special = rng.choice(["1/0", "-1/0", "tonumber('nan')", "tonumber('-0')", "1e300", "1e-300", "'0x10'"])
    return str(rng.choice([boundary, boundary, rng.randint(-40, 40), rng.randint(-9, 9) / 2, rng.uniform(-1e10, 1e10), special]))


def value(rng, depth=0):
    size = rng.choice([0, 1, 2, 3] if depth else [0, 1, 3, 15, 16])
    match rng.randrange(7 if depth < 2 else 4):
        case 0 | 1:
            return number(rng)
        case 2:
            return f"({literal(rng.randbytes(1))}):rep({rng.choice([0, 1, 5, 31, 32, 255, 256])})"
        case 3:
            return rng.choice(["nil", "true", "false", "cjson.null"])
        case 4 | 5:
            return "{" + ", ".join(value(rng, depth + 1) for _ in range(size)) + "}"
    keys = rng.sample(rng.choice([range(1, 20), [0, -1, 1.5, 1, *(f"'k{index}'" for index in range(20))]]), size)
    return "{" + ", ".join(f"[{key}] = {value(rng, depth + 1)}" for key in keys) + "}"


def numbers(rng, count):
    return [number(rng) if rng.random() < 0.95 else value(rng, 1) for _ in range(count)]


def bit_script(rng):
    name = rng.choice(["tobit", "tohex", "bnot", "band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "bswap"])
    arguments = numbers(rng, rng.choice([0, 1, 2, 2, 2, 2, 4]))
    if name == "tohex" and len(arguments) > 1:
        # Redis 7.0.12 does not bound the lowest width.
        arguments[1] = str(rng.randint(-10, 10))
    return f"return show(bit.{name}({', '.join(arguments)}))"


def struct_script(rng):
    options = [*"bBhHlLTiIfdxcs <>>!", "!2", "!4", "!16", "c0", "c3", "Bc0", f"i{rng.randint(0, 10)}", f"I{rng.randint(1, 33)}"]
    layout = "".join(rng.choices([*options, rng.choice(["q", "=", "x!3", "x!0", "c99999999999", "i33"])], k=rng.randint(0, 6)))
    packed = f"struct.pack({', '.join([repr(layout), *numbers(rng, rng.randint(3, 7))])})"
    unpacked = f"struct.unpack('{layout}', {literal(rng.randbytes(rng.randint(0, 60)))}, {rng.randint(-1, 8)})"
    return "return show(" + rng.choice([packed, unpacked, f"struct.unpack('{layout}', {packed})", f"struct.size('{layout}')"]) + ")"


def cmsgpack_script(rng):
    packed = f"cmsgpack.pack({', '.join(value(rng) for _ in range(rng.randint(1, 3)))})"
    data = rng.choice([packed, packed, f"{packed}:sub(1, -2)", literal(bytes([rng.randint(0x80, 0xDF)]) + rng.randbytes(9))])
    offset = rng.randint(-1, 3)
    call = rng.choice(
        ["unpack(s)", "unpack(s)", "unpack_one(s)", f"unpack_one(s, {offset})", f"unpack_limit(s, {rng.randint(-1, 3)}, {offset})"]
    )
    return f"local s = {data} return show(s, cmsgpack.{call})"


def cjson_script(rng):
    switches, counts = ["true", "false", "'on'", "'off'", "'null'", "nil", "1"], ["-1", "0", "1", "2", "'3'", "14", "15", "nil", "{}"]
    functions = dict.fromkeys(["encode_keep_buffer", "encode_invalid_numbers", "decode_invalid_numbers"], (switches,))
    functions |= dict.fromkeys(["encode_max_depth", "decode_max_depth", "encode_number_precision"], (counts,))
    functions["encode_sparse_array"] = (switches, counts, counts)
    calls = [
        f"show(pcall(json.{name}, {', '.join(map(rng.choice, functions[name]))}{', 1' * (rng.random() < 0.05)}))"
        for name in rng.sample(sorted(functions), 4)
    ]
    text = "".join(rng.choices([*'0011-+.eExp ,"\\\f\0', "0x", "inf", "Infinity", "NaN", "null", "[[1]]"], k=rng.randint(1, 4)))
    text = literal(rng.choice([text, f"[{text}]"]).encode())
    calls += [f"show(pcall(json.encode, {value(rng)}))", f"show(pcall(json.decode, {text}))"]
    return f"local json = cjson.new() return {{{', '.join(calls)}}}"


def random_script(rng):
    draws = [f"show(pcall(math.random{''.join(', ' + bound for bound in numbers(rng, rng.randint(0, 3)))}))" for _ in range(5)]
    return f"math.randomseed({numbers(rng, 1)[0]}) return {{{', '.join(draws)}}}"


@pytest.mark.interop
def test_environment_is_that_of_redis(client, reference):
    flagged = [f"#!{line}{code}" for line in SHEBANGS for code in ("", "\nreturn 1", "\n\nerror('text')", "\nreturn +")]
    assert_same_replies(client, reference, [script.replace("~ ", "\n") for script in ENVIRONMENT] + flagged)


@pytest.mark.interop
@pytest.mark.parametrize("seed", seeds(quick=1, full=10))
@pytest.mark.parametrize("generate", [bit_script, struct_script, cmsgpack_script, cjson_script, random_script])
def test_random_input_gets_the_results_of_redis(client, reference, generate, seed):
    rng = random.Random(seed)
    assert_same_replies(client, reference, [generate(rng) for _ in range(300 if IS_FULL else 100)])


def test_libraries_return_known_results(client):
    expected = {
        "math.randomseed(42) return {math.random(1, 1000000), math.random(1000000)}": [744526, 342702],
        "return {bit.band(0x12345, 0xfff), bit.lshift(1, 31), bit.tohex(255, -4)}": [0x345, -(2**31), b"00FF"],
        "return {struct.pack('>Hc0', 2, 'ab'), struct.unpack('Bc0', '\\1a')}": [b"\0\2ab", b"a", 3],
        "return {cmsgpack.pack({a = {-1, 300}}), cmsgpack.unpack('\\146\\1\\161a')}": [b"\x81\xa1a\x92\xff\xcd\x01\x2c", [1, b"a"]],
        "cjson.encode_keep_buffer(false) cjson.encode_number_precision(3) return cjson.encode(1/3)": b"0.333",
        "redis.set_repl(redis.REPL_ALL) redis.setresp(3) return type(redis.call('hgetall', 'absent').map)": b"table",
        "return {rawget(_G, 'cjson') == cjson, next(math) ~= nil, loadstring('return 2')()}": [1, 1, 2],
        "#!lua flags=no-writes\nreturn {pcall(function() error('text') end)}": [None, b"user_script:2: text"],
    }
    assert dict(zip(expected, replies(client, expected), strict=True)) == expected


@pytest.mark.parametrize(
    ("read", "change"),
    [
        pytest.param("cjson.encode(1/3)", "cjson.encode_number_precision(1)", id="cjson"),
        pytest.param("type(redis.call('get', 'absent'))", "redis.setresp(3)", id="protocol"),
        pytest.param("_VERSION", "setfenv(1, {_VERSION = 'other'})", id="environment"),
    ],
)
def test_setting_lasts_for_one_script(client, read, change):
    # A slow run ends its child, so the script is repeated.
    first, *later = replies(client, [f"local before = {read} {change} return {{before, {read}}}"] * 10)
    before, after = first
    assert before != after
    assert later == [first] * 9


def test_script_cannot_reach_the_tables_of_the_interpreter(client):
    checks = [
        "getfenv(pairs) == _G and getfenv(0) == _G and getfenv(3) == _G",
        "not pcall(setfenv, pairs, {}) and not pcall(setfenv, 0, {})",
        "loadstring('return _G')() == _G",
        "select(2, pairs(math)) == math",
        "loadstring(string.dump(function() end)) == nil",
        "not pcall(newproxy, true)",
    ]
    assert replies(client, [f"return {check}" for check in checks]) == [1] * len(checks)


@pytest.mark.parametrize(
    ("call", "limit", "message"),
    [
        pytest.param(r"cmsgpack.unpack(('\129\161a'):rep(n) .. '\1')", 1500, "stack overflow", id="cmsgpack-depth"),
        pytest.param("cjson.decode_max_depth(1e9) cjson.decode(('['):rep(n) .. (']'):rep(n))", 1500, "too many nested", id="decode-depth"),
        pytest.param(
            "cjson.encode_max_depth(1e9) local t for i = 1, n do t = {a = t} end cjson.encode(t)", 1500, "nesting", id="encode-depth"
        ),
        pytest.param(r"cmsgpack.unpack(('\161a'):rep(n))", 7900, "too many return values", id="cmsgpack-results"),
        pytest.param("struct.unpack(('c'):rep(n), ('a'):rep(n))", 7900, "too many results", id="struct-results"),
    ],
)
def test_codec_stops_at_its_limit(client, call, limit, message):
    within, beyond = replies(client, [f"local n = {count} {call}" for count in (limit, limit + 1)])
    assert within is None
    assert message in beyond


def test_encoder_output_is_bounded(client):
    script = "local s, t = ('x'):rep(1024):rep(1024), {} for i = 1, 400 do t[i] = s end "
    calls = ["cmsgpack.pack(t)", "struct.pack(('s'):rep(#t), unpack(t))"]
    for reply in replies(client, [script + call for call in calls]):
        assert "20 MiB of memory" in reply


@pytest.mark.parametrize("count", [5000, 7990, 7999] if IS_FULL else [7999])
def test_command_takes_all_that_unpack_returns(client, count):
    script = "local call = redis.call return {call('rpush', 'a', unpack(ARGV)), redis.pcall('rpush', 'b', 'first', unpack(ARGV))}"
    assert client.eval(script, 0, *range(count)) == [count, count + 1]


@pytest.mark.slow
class TestManyKeys:
    #: Creates garbage for each name.
    LOOP = "local n = 0 for _, name in ipairs(names) do n = n + #(name .. ':lock') end return names"

    @staticmethod
    def names(count):
        return [b"session:%056d" % (index * 1_000_003**8) for index in range(count)]

    @pytest.mark.parametrize("count", [10_000, 100_000])
    @pytest.mark.parametrize("table", ["KEYS", "ARGV"])
    def test_arguments_fit(self, client, table, count):
        names = self.names(count)
        assert client.eval(f"local names = {table} {self.LOOP}", count if table == "KEYS" else 0, *names) == names

    def test_reply_of_keys_fits(self, node):
        names = self.names(100_000)
        with node.new_tenant(quotaKeys=len(names), quotaStorage=1 << 30).client() as client:
            for start in range(0, len(names), 1000):
                client.mset(dict.fromkeys(names[start : start + 1000], 1))
            assert sorted(client.eval(f"local names = redis.call('keys', '*') {self.LOOP}", 0)) == names

    def test_endless_calls_reach_the_cpu_limit(self, client):
        [reply] = replies(client, ["while true do redis.call('ping') end"])
        assert "of CPU time" in reply

    def test_calls_fit(self, client):
        assert client.eval("for i = 1, 20000 do redis.call('incr', 'count') end return redis.call('get', 'count')", 0) == b"20000"
