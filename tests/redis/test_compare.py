"""Random commands get the same replies from a follower as from Redis 7.0.

KVFLEET_REDIS_COMMANDS sets the number of commands, for example to 100000. KVFLEET_REDIS_SEED selects other commands.
"""

import contextlib
import os
import random
import socket
import time

import pytest
from harness.programs import TIMEOUT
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
    RPUSH l member, LTRIM l int int
""".strip().replace("\n", ";").split(";")


def expand(rng, word):
    if isinstance(word, tuple):
        return [found for part in word for found in expand(rng, part)]
    if word in KEYS and rng.random() < 0.05:
        word = "key"
    return expand(rng, rng.choice(WORDS[word])) if word in WORDS else [str(word)]


def generate(rng, template):
    commands = []
    for part in template.split(","):
        commands.append([])
        for word in part.split():
            for _ in range(rng.randint(*{"?": (0, 1), "+": (1, 4)}.get(word[-1], (1, 1)))):
                commands[-1] += expand(rng, rng.choice(word.rstrip("?+").split("|")))
    # A sequence must stay intact, and a shortened SCAN would return an arbitrary page.
    if len(commands) == 1 and commands[0][0] != "SCAN" and rng.random() < 0.1:
        words, junk = commands[0], rng.choice(JUNK)
        index = rng.randint(1, len(words))
        return [rng.choice([words[:index], [*words, junk], [*words[: index + 1], junk, *words[index + 2 :]]])]
    return commands


def pipeline(rng):
    def some():
        return generate(rng, rng.choice(TEMPLATES) if rng.random() > 0.002 else "FLUSHDB|FLUSHDB|FLUSHALL ASYNC|SYNC?")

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


def normalise(name, reply):
    """Removes what depends on hash order, on chance or on the clock."""
    marker, content = reply
    if marker == "-":
        return reply
    if name in ("KEYS", "HKEYS", "HVALS", "SMEMBERS", "SUNION", "SINTER", "SDIFF"):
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


@pytest.mark.parametrize("protocol", ["2", "3"])
@pytest.mark.needs_redis
def test_random_commands_get_the_replies_of_redis(connect, protocol):
    rng, sent = random.Random(f"{SEED}/{protocol}"), 0
    # Two clients take turns, so that each changes keys that the other watches.
    clients = [connect(protocol), connect(protocol)]
    while sent < COMMANDS / 2:
        client, commands = rng.randrange(2), pipeline(rng)
        print(f"pipeline of client {client}")
        for (command, actual), (_, expected) in zip(*(results(server, commands) for server in clients[client]), strict=True):
            print(f"{command!a:.150} {expected!a:.150}")
            assert actual == expected, f"seed {SEED}: {command!a}"
        sent += len(commands)


@pytest.mark.needs_redis
def test_every_command_has_the_arity_and_keys_of_redis_and_is_compared(connect):
    ours, theirs = ({entry[0][1].upper(): [entry[1], *entry[3:6]] for _, entry in one.run(["COMMAND"])[0][1]} for one in connect())
    assert ours == {name: theirs[name] for name in ours}
    compared = {name for template in TEMPLATES for name in template.replace("|", " ").split()}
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
