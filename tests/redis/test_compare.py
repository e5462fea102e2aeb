"""Random commands get the same replies from a follower as from Redis 7.0.

KVFLEET_REDIS_COMMANDS sets the number of commands, for example to 100000. KVFLEET_REDIS_SEED selects other commands.
"""

import contextlib
import itertools
import os
import random
import socket
import time

import pytest
from harness.programs import TIMEOUT
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server

COMMANDS = int(os.environ.get("KVFLEET_REDIS_COMMANDS", "4000"))
SEED = int(os.environ.get("KVFLEET_REDIS_SEED", "1"))
DAY = 86400
#: Absolute expiries are after this time, and relative ones days before it. No key expires by itself during the test.
LATER = int(time.time()) + 30 * DAY
MAX, MIN = 2**63 - 1, -(2**63)

# Strings stand for their Latin-1 bytes. EF 9C 81 is the key prefix of database 1.
KEYS = {
    "str": ["s", "s\xff\0", "\xef\x9c\x81s"],
    "hash": ["h", "h\xc3\xa9"],
    "set": ["t", "t\xc3", "t*"],
    "zset": ["z", "z \r\n"],
    "list": ["l", "l/../%2F"],
}
#: The values of each placeholder. A tuple is several words.
WORDS = KEYS | {
    "key": [key for keys in KEYS.values() for key in keys],
    "member": ["a", "b", "ab", "", "7", "\0\xfe", "\xef\x9f\xbf", '"\\\r\n'],
    "value": ["member", "member", "int", "007", "x" * 3000],
    "int": [0, 1, 2, -1, -2, 3, -4] * 4 + [100, -100, MAX, MIN + 1, MAX + 1, "+1", "-0", ""],
    # None is between 1e17 and 2**62, where the notation in ZSCAN depends on how Redis stores the set.
    "score": [0, 1, 2, -1, 1.5] * 3 + [0.1, "1e30", "1e-5", "5e-324", "1.7e308", "12345678901234567", "+inf", "-inf", "1e999", " 1", ""],
    "min": ["-inf", "-inf", "(-inf", "(0", "(1", "(", "score"],
    "max": ["+inf", "+inf", "(inf", "(0", "(2", "score"],
    "name": ["-", "+", "-", "+", "[a", "(a", "[b", "(b", "[", "("],
    # These sums are exact in binary. Others show the rounding of `long double` in Redis, which depends on the processor.
    "float": [1, -3, 0.5, -0.125, "2.50", "1e3", ".25", "inf", ""],
    "seconds": [DAY, 2 * DAY, 3 * DAY, 0, -1, MAX],
    "millis": [DAY * 1000, DAY * 2000, DAY * 3000, 0, -1, MAX],
    "at": [LATER, LATER + 1, LATER + 2, 0, MAX],
    "atms": [LATER * 1000, LATER * 1000 + 499, LATER * 1000 + 1500, -1],
    "expiry": [("EX", "seconds"), ("px", "millis"), ("EXAT", "at"), ("PXAT", "atms")],
    "limit": [("LIMIT", "int", "int")],
    "glob": ["*", "?", "s*", "*b", "[a-h]*", "[^s]*", "[t-h]?*", "t\\*", "h\xc3*", "*\0*", "[ab", "[\\]a]", "?*\\", "\xef*"],
    "match": [("MATCH", "glob")],
    "count": [("COUNT", 1000), ("COUNT", 0)],
    "typed": [("TYPE", "STRING"), ("TYPE", "ZSET"), ("TYPE", "stream")],
    "end": ["LEFT", "right"],
    "timeout": [0.002, 0.002, 0.002, -1],
    "entry": [("str", "value")],
    "field": [("member", "value")],
    "scored": [("score", "member")],
    "search": [("RANK", "int"), ("COUNT", "int"), ("MAXLEN", "int")],
    "width": ["u1", "i1", "u4", "i5", "u8", "i8", "u16", "i32", "u63", "i64"] * 4 + ["u64", "i0", "U8"],
    "offset": [0, 1, 7, 13, 100, "#0", "#1", "#9"] * 4 + [-1, "#", 2**32],
    "amount": [0, 1, -1, 15, 127, -128, 255, 70000, 2**62, -(2**62)],
    "getbits": [("GET", "width", "offset")],
    "setbits": [("SET", "width", "offset", "amount"), ("incrby", "width", "offset", "amount")],
    "overflow": [("OVERFLOW", mode, "setbits") for mode in ("WRAP", "sat", "FAIL")],
    "log": ["x"] * 20 + ["y"] * 6 + ["absent", "s"],
    "group": ["g"] * 6 + ["g:\xc3\xa9", ""],
    "consumer": ["a", "a", "b", "b", "a:", "", "\xff\0"],
    "id": ["known"] * 40 + [0, 0, "0-1", "01-+1", "1-", "1-2-3", "1-*", "-", "+", "$", ">", "", 2**64],
    "start": ["-", "-", "-", "id", "id", "(0", "(2-1", "(-", f"({2**64 - 1}-{2**64 - 1}"],
    "stop": ["+", "+", "+", "id", "id", "(3", "(2-0", "(0-0"],
    "few": [("COUNT", "int"), ("count", 2)],
    # With `~`, the result depends on how Redis stores the entries, unless nothing is to be removed.
    "trim": [("MAXLEN", "length"), ("maxlen", "=", "length"), ("MINID", "id"), ("MAXLEN", "~", 10**6), ("LIMIT", "int")],
    "block": [("BLOCK", 1)] * 4 + [("BLOCK", -1)],
    "idle": [0, 0, 0, -1, DAY * 500, DAY * 1500],
    "idler": [("IDLE", "idle")],
    "claim": ["FORCE", "FORCE", "justid", ("IDLE", "millis"), ("TIME", "int"), ("RETRYCOUNT", "amount"), ("LASTID", "id")],
    "progress": [("ENTRIESREAD", "amount")],
    "counter": [("ENTRIESADDED", "amount"), ("MAXDELETEDID", "id")],
    "script": ["return redis.pcall(unpack(ARGV))", "redis.setresp(3) return redis.pcall(unpack(ARGV))"],
}
JUNK = ["bogus", "NX", "nan", "-7", "1.5x", "WITHSCORES", "a\r\nb"]

#: `a|b` is a choice, `a?` is optional, and `a+` repeats. A comma separates commands that run in sequence.
#: An APPEND or LTRIM that may change nothing follows a write, because only Redis reports such a command to WATCH.
TEMPLATES = """
    PING value?; ECHO value; TIME; SELECT 0|0|0|0|1|15|16; NOSUCH a? b?; PUBLISH channel value; WATCH key+; UNWATCH; EXEC|DISCARD
    DEL|UNLINK key+; EXISTS|TOUCH key+; TYPE key; RENAME|RENAMENX key key; RENAME list list; PERSIST key; DBSIZE; KEYS glob
    EXPIRE key seconds NX|XX?; PEXPIRE key millis NX|XX?; EXPIREAT key at NX|XX|GT|LT? XX|GT?; PEXPIREAT key atms NX|XX|GT|LT?
    TTL|PTTL key; EXPIRETIME|PEXPIRETIME key; SCAN 0 COUNT 1000 match? typed? count?
    GET|GETDEL|STRLEN str; SET str value; SET str value NX|XX? GET? expiry|KEEPTTL?; SET str value NX|XX|expiry|KEEPTTL|PERSIST+
    SETNX|GETSET str value; SETEX str seconds value; PSETEX str millis value; GETEX str expiry|PERSIST? expiry|GET?
    MGET key+; MSET|MSETNX entry+; INCR|DECR str; INCRBY|DECRBY str int|-9223372036854775808; GETRANGE str int int
    INCRBYFLOAT sum float; SET|SET|SADD sum float; APPEND str 7|glob; SET s value, APPEND s value
    HSET|HMSET hash field+; HSET hash field+; HSETNX hash field; HGET|HEXISTS|HSTRLEN hash member; HMGET|HDEL hash member+
    HGETALL|HLEN|HKEYS|HVALS hash; HINCRBY hash member int; HSET|HINCRBYFLOAT hash sum float; HSCAN hash 0 match? count|typed?
    SADD set member+; SADD set member+; SREM|SMISMEMBER set member+; SMEMBERS|SCARD set; SISMEMBER set member; SMOVE set set member
    SUNION|SINTER|SDIFF set+; SSCAN set 0 match? count?; SRANDMEMBER set 0|2|100|-3?; SPOP t 0|1|2|100?, SCARD t, DEL t
    ZADD zset scored+; ZADD zset scored+; ZADD zset NX|XX? GT|LT? CH? scored+; ZADD zset NX|XX|GT|LT|INCR+ scored; ZINCRBY zset scored
    ZREM|ZMSCORE zset member+; ZSCORE|ZRANK|ZREVRANK zset member; ZCARD zset; ZCOUNT|ZREMRANGEBYSCORE zset min max
    ZRANGE|ZREVRANGE zset int int WITHSCORES? REV|limit?; ZRANGE zset min|max min|max BYSCORE REV? limit? WITHSCORES?
    ZRANGEBYSCORE zset min max WITHSCORES? limit?; ZREVRANGEBYSCORE zset max min limit? WITHSCORES?
    ZREMRANGEBYRANK zset int int; ZPOPMIN|ZPOPMAX zset int?; ZSCAN zset 0 match? count?
    ZADD names 0 member 0 member, ZRANGE names name name BYLEX REV? limit?; ZRANGEBYLEX|ZREVRANGEBYLEX names name name limit|WITHSCORES?
    ZLEXCOUNT|ZREMRANGEBYLEX names name name
    LPUSH list value+; RPUSH list member+; LPUSH|RPUSH|LPUSHX|RPUSHX list member+; LPOP|RPOP list int?; BLPOP|BRPOP list+ timeout
    LMOVE list list end end; BLMOVE list list end end timeout; RPOPLPUSH list list; BRPOPLPUSH list list timeout; LLEN list
    LINDEX list int; LRANGE list int int; LRANGE list 0 -1; LSET|LREM list int member; LINSERT list BEFORE|AFTER member value
    RPUSH l member, LTRIM l int int; LPOS list member search? search? search?; BZPOPMIN|BZPOPMAX zset+ timeout
    BITFIELD str getbits|setbits|overflow+; BITFIELD|BITFIELD_RO str getbits? getbits|setbits?
""".strip().replace("\n", ";").split(";")

#: These run without WATCH, which in Redis misses the changes to groups.
STREAM_TEMPLATES = """
    XADD log next field+; XADD log next field; XADD log next field; XADD log NOMKSTREAM? trim? next|id field; XTRIM log trim trim?
    XDEL log id+; XLEN|TYPE|EXISTS|GET log; XRANGE log start stop few?; XREVRANGE log stop start few?; XSETID log id counter? counter?
    XREAD few? block? STREAMS log id|$; XREAD few|NOACK STREAMS log log id id; XREADGROUP GROUP group consumer few STREAMS log >
    XREADGROUP GROUP group consumer few? block? NOACK? STREAMS log >|0|id; XREADGROUP few GROUP group consumer STREAMS log log >|id >|0
    XGROUP CREATE log group 0|$|id MKSTREAM? progress?; XGROUP SETID log group 0|$|id progress?; XGROUP CREATE log group 0
    XGROUP CREATECONSUMER|createconsumer|DELCONSUMER log group consumer; XGROUP DESTROY log group|h|h|h; XACK log group id+
    XPENDING log group; XPENDING log group idler? start stop int consumer?; XCLAIM log group consumer idle id+ claim? claim? claim?
    XAUTOCLAIM log group consumer idle start few? JUSTID?; XINFO STREAM|GROUPS log; XINFO GROUPS log; XINFO STREAM log FULL few?
    XINFO CONSUMERS log group; EVAL script 0 XREAD few STREAMS log id, EVAL script 0 XPENDING log group
""".strip().replace("\n", ";").split(";")

#: The numbers of elements that collections start with: flat, just below and above 1 KiB and 16 KiB, and a tree of three levels.
SIZES = [3000, 0, 12, 120, 20, 4, 220]


def expand(rng, word, values):
    if isinstance(word, tuple):
        return [found for part in word for found in expand(rng, part, values)]
    if word in KEYS and rng.random() < 0.05:
        word = "key"
    return expand(rng, rng.choice(values[word]), values) if word in values else [str(word)]


def generate(rng, template, values):
    commands = []
    for part in template.split(","):
        commands.append([])
        for word in part.split():
            for _ in range(rng.randint(*{"?": (0, 1), "+": (1, 4)}.get(word[-1], (1, 1)))):
                commands[-1] += expand(rng, rng.choice(word.rstrip("?+").split("|")), values)
    # A sequence must stay intact, and a shortened SCAN would return an arbitrary page.
    if len(commands) == 1 and commands[0][0] != "SCAN" and rng.random() < 0.1:
        words, junk = commands[0], rng.choice(JUNK)
        index = rng.randint(1, len(words))
        return [rng.choice([words[:index], [*words, junk], [*words[: index + 1], junk, *words[index + 2 :]]])]
    return commands


def pipeline(rng, templates, values):
    def some():
        return generate(rng, rng.choice(templates) if rng.random() > 0.002 else "FLUSHDB|FLUSHDB|FLUSHALL ASYNC|SYNC?", values)

    commands = []
    for _ in range(rng.choice([1, 1, 2, 5, 20, 100])):
        if rng.random() < 0.05:
            queued = [command for _ in range(rng.randint(0, 6)) for command in some()]
            commands += [["MULTI"], *queued, [rng.choice(["EXEC"] * 9 + ["DISCARD"])]]
        else:
            commands += some()
    return commands


class Connection:
    """Returns each reply as (marker, content), because a client library hides differences between the types."""

    def __init__(self, address):
        self.socket = socket.create_connection(address, TIMEOUT)
        self.input = self.socket.makefile("rb")

    def close(self):
        self.input.close()
        self.socket.close()

    def run(self, *commands):
        frames = (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words) for words in commands)
        self.socket.sendall("".join(frames).encode("latin-1"))
        return [self.read() for _ in commands]

    def read(self):
        line = self.input.readline().decode("latin-1")
        assert line.endswith("\r\n"), "the server closed the connection"
        marker, text = line[0], line[1:-2]
        if marker not in "$=*~%":
            return marker, text
        if text == "-1":
            return marker + text, ""
        if marker in "$=":
            return marker, self.input.read(int(text) + 2)[:-2].decode("latin-1")
        return marker, [self.read() for _ in range(int(text) * (2 if marker == "%" else 1))]


def normalise_stream_info(reply, label=None):
    marker, content = reply
    if isinstance(content, list):
        return marker, [normalise_stream_info(item, before[1]) for before, item in itertools.pairwise([("", ""), *content])]
    if label in ("radix-tree-keys", "radix-tree-nodes", "idle"):
        return marker
    return (round((LATER - int(content) / 1000) / DAY), "days") if marker == ":" and len(content) == 13 else reply


def normalise(name, reply):
    """Removes what depends on hash order, on chance or on the clock."""
    marker, content = reply
    if marker == "-":
        return reply
    if name == "XINFO":
        return normalise_stream_info(reply)
    if name == "XPENDING" and content and content[0][0] == "*":
        content = [(entry, owner, min(round(int(idle) / 1000 / DAY), 9), count) for _, (entry, owner, (_, idle), count) in content]
    elif name in ("KEYS", "HKEYS", "HVALS", "SMEMBERS", "SUNION", "SINTER", "SDIFF"):
        content = sorted(content)
    elif name == "HGETALL":
        content = sorted(zip(content[::2], content[1::2], strict=True))
    elif name.endswith("SCAN"):
        content = [content[0], normalise("HGETALL" if name in ("HSCAN", "ZSCAN") else "KEYS", content[1])]
    elif name in ("SPOP", "SRANDMEMBER", "TIME"):
        content = [item[0] for item in content] if isinstance(content, list) else ""
    elif name.endswith(("TTL", "EXPIRETIME")) and int(content) > 0:
        seconds = int(content) / (1000 if name.startswith("P") else 1)
        if seconds < LATER:
            content = round((seconds if name.endswith("TTL") else LATER - seconds) / DAY), "days"
    return marker, content


def results(connection, commands):
    """Yields each command with its normalised reply, and a queued command again with its part of the reply of EXEC."""
    queued = []
    for command, reply in zip(commands, connection.run(*commands), strict=True):
        if reply == ("+", "QUEUED"):
            queued.append(command)
            yield command, reply
        elif command == ["EXEC"] and reply[0] == "*":
            yield command, len(reply[1])
            yield from ((inner, normalise(inner[0], item)) for inner, item in zip(queued, reply[1], strict=True))
        else:
            queued = [] if (command, reply) == (["MULTI"], ("+", "OK")) else queued
            yield command, normalise(command[0], reply)


@pytest.fixture
def connect(tenant, tmp_path):
    """Starts Redis. Returns a function that opens one connection to the tenant and one to Redis."""
    with redis_server(tmp_path) as server, contextlib.ExitStack() as stack:

        def open_pair(protocol="2"):
            pair = [stack.enter_context(contextlib.closing(Connection(address))) for address in (tenant.address, server.address)]
            for connection in pair:
                [(marker, content)] = connection.run(["HELLO", protocol, "AUTH", "default", tenant.token])
                assert marker != "-", content
            return pair

        yield open_pair


def compare(pair, commands):
    for (command, actual), (_, expected) in zip(*(results(server, commands) for server in pair), strict=True):
        print(f"{command!a:.150} {expected!a:.150}")
        # Redis may return an arbitrary part of a hash or set with ten or more elements.
        is_partial = command[0] in ("HSCAN", "SSCAN") and actual[0] == expected[0] == "*" and expected[1][0] != ("$", "0")
        assert is_partial or actual == expected, f"seed {SEED}: {command!a:.1000}"


def compare_random(rng, clients, templates, values, count):
    while count > 0:
        client, commands = rng.randrange(len(clients)), pipeline(rng, templates, values)
        print(f"pipeline of client {client}")
        compare(clients[client], commands)
        count -= len(commands)


def sizes():
    """Yields a size for every 2,000 commands, and each size at least once."""
    return itertools.islice(itertools.cycle(SIZES), max(len(SIZES), COMMANDS // 2000))


def scan_all(connection, name, key, *options):
    cursor, found = "0", []
    while True:
        [(marker, content)] = connection.run([name, key, cursor, *options])
        if marker == "-":
            return content
        (_, cursor), (_, items) = content
        found += items
        if cursor == "0":
            return normalise("KEYS" if name == "SSCAN" else "HGETALL", ("*", found))


@pytest.mark.parametrize("protocol", ["2", "3"])
@pytest.mark.needs_redis
def test_random_commands_get_the_replies_of_redis(connect, protocol):
    # Two clients take turns, so that each changes keys that the other watches.
    compare_random(random.Random(f"{SEED}/{protocol}"), [connect(protocol), connect(protocol)], TEMPLATES, WORDS, COMMANDS / 2)


@pytest.mark.needs_redis
class TestCollectionsOfEverySize:
    @pytest.fixture
    def tenant(self, tmp_path):
        with RedisGroup(tmp_path, size=1, flags=["--redis-page-above=1Ki"]) as group:
            yield group.new_tenant()

    def test_lists_hashes_and_sets_get_the_replies_of_redis(self, connect):
        rng, clients = random.Random(SEED), [connect("2"), connect("3")]
        # One part of a scan is arbitrary, so whole scans are compared instead.
        templates = [one for one in TEMPLATES if not any(word in one for word in ("SCAN", "SELECT", " str"))]
        for size in sizes():
            members = [rng.choice(WORDS["member"]) + rng.randbytes(rng.randint(8, 48)).hex() for _ in range(size)]
            commands = [["FLUSHALL"], ["ZADD", "names", *(word for member in members for word in ("0", member))]]
            for key in KEYS["list"]:
                commands.append(["RPUSH", key, *rng.choices(members + members[:3] * (size // 30), k=size)])
            commands += [["SADD", key, *rng.sample(members, size * 9 // 10)] for key in KEYS["set"]]
            commands.append(["HSET", "h", *(word for member in members for word in (member, "7"))])
            commands.append(["ZADD", "z", *(word for member in members for word in (str(rng.randint(-99, 99) / 8), member))])
            compare(clients[0], commands)
            extra = {
                "member": members[:24],
                "name": [rng.choice("[(") + member for member in members[:10]],
                "int": [rng.randint(-size, size) for _ in range(20)],
            }
            values = WORDS | {name: WORDS[name] + more for name, more in extra.items()}
            compare_random(rng, clients, templates, values, min(COMMANDS / 40, 500))
            compare(clients[0], [[name, key, "0", "-1"] for name in ("LRANGE", "ZRANGE") for key in WORDS["key"]])
            for scan in itertools.product(("HSCAN", "SSCAN", "ZSCAN"), WORDS["key"]):
                options = rng.choice([["COUNT", "97"], ["COUNT", "500", "MATCH", "a*"]])
                ours, theirs = (scan_all(connection, *scan, *options) for connection in clients[0])
                assert ours == theirs, f"seed {SEED}: {scan!a}"

    def test_streams_get_the_replies_of_redis(self, connect):
        rng, clients = random.Random(SEED), [connect("2"), connect("3")]
        for size in sizes():
            ids = [f"{1 + number // 3}-{number % 3}" for number in range(size + 12)]
            commands = [["FLUSHALL"], ["SET", "s", "text"], *(["XADD", "x", one, "f", rng.randbytes(30).hex()] for one in ids[:size])]
            commands.append(["XGROUP", "CREATE", "x", "g", "0"])
            commands += [["XREADGROUP", "GROUP", "g", name, "COUNT", str(size // 5), "STREAMS", "x", ">"] for name in "abab"]
            compare(clients[0], commands)
            values = {
                "known": ids[:12] + rng.sample(ids, 12) + ids[-12:] + [size // 3 + 4],
                "next": [f"{size // 3 + step}-*" for step in (1, 3, 4, 4, 4, 4)],
                "length": ["int", size // 2, *range(size, size + 8)],
            }
            compare_random(rng, clients, STREAM_TEMPLATES, WORDS | values, min(COMMANDS / 20, 1000))
            compare(clients[0], [["XINFO", "STREAM", key, "FULL", "COUNT", "0"] for key in "xy"])


@pytest.mark.needs_redis
def test_every_command_has_the_arity_and_keys_of_redis_and_is_compared(connect):
    ours, theirs = ({entry[0][1].upper(): [entry[1], *entry[3:6]] for _, entry in one.run(["COMMAND"])[0][1]} for one in connect())
    assert ours == {name: theirs[name] for name in ours}
    compared = {name for template in TEMPLATES + STREAM_TEMPLATES for name in template.replace("|", " ").split()}
    assert {name for name, (_, first_key, *_) in ours.items() if first_key != (":", "0")} <= compared


def test_random_members_are_distinct_and_cover_the_set(tenant):
    client, members = tenant.client(), {b"a", b"b", b"c", b"d"}
    client.sadd("set", *members)
    assert {client.srandmember("set") for _ in range(100)} == set(client.srandmember("set", -100)) == members
    assert sorted([*client.spop("set", 2), client.spop("set"), *client.smembers("set")]) == sorted(members)


@pytest.mark.needs_redis
def test_replies_and_patterns_are_bounded_unlike_in_redis(connect):
    ours, large = connect()[0], "x" * 2**19
    ours.run(["SET", "string", large], ["HSET", "hash", "field", large], ["SADD", "set", large])
    for command, error in [
        (["MGET", *["string"] * 128], "the reply exceeds"),
        (["HMGET", "hash", *["field"] * 128], "the reply exceeds"),
        (["SRANDMEMBER", "set", "-128"], "the reply exceeds"),
        (["KEYS", "?" * 4097], "the pattern exceeds"),
        (["SSCAN", "set", "0", "MATCH", "?" * 128], "the pattern is too long"),
    ]:
        [(marker, text)] = ours.run(command)
        assert marker == "-"
        assert error in text
    assert ours.run(["KEYS", "?" * 4096], ["SSCAN", "set", "0", "MATCH", "?" * 127]) == [("*", []), ("*", [("$", "0"), ("*", [])])]


@pytest.mark.needs_redis
def test_stream_replies_are_bounded_unlike_in_redis(connect):
    ours, large, ids = connect()[0], "x" * 2**19, [str(ms) for ms in range(1, 51)]
    ours.run(*(["XADD", "x", one, "f", "v"] for one in ids), ["XADD", "x", "51", "f", large], ["XGROUP", "CREATE", "x", "g", "0"])
    ours.run(["XCLAIM", "x", "g", large, "0", *ids, "FORCE"])
    for command in ("XPENDING x g - + 50", "XINFO STREAM x FULL COUNT 0", "XCLAIM x g c 0 " + "51 " * 50 + "FORCE"):
        assert "the reply exceeds" in ours.run(command.split())[0][1]
    assert ours.run(["XACK", "x", "g", "51"]) == [(":", "0")]
    assert len(ours.run(["XREAD", "STREAMS", *["x"] * 50, *["50"] * 50])[0][1]) == 16
