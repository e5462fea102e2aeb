"""Compares the table of commands, and the replies of the commands that describe a server, with Redis 7.0."""

import shlex

import pytest
from harness.programs import ROOT
from harness.redis_server import redis_server
from harness.redis_wire import Wire

pytestmark = pytest.mark.interop

#: Redis 7.2 has added an option to these.
NEWER_ARITY = {"zrank": ":-3", "zrevrank": ":-3"}

SAME_REPLIES = """
    CLIENT; CLIENT x; CLIENT ID x; CLIENT KILL 127.0.0.9:1; CLIENT KILL ID 0; CLIENT KILL ID x; CLIENT KILL ID 9999; CLIENT KILL USER x
    CLIENT KILL TYPE x; CLIENT KILL TYPE master; CLIENT KILL SKIPME x; CLIENT KILL ID 5 x; CLIENT UNBLOCK x; CLIENT UNBLOCK 9999
    CLIENT UNBLOCK 1 x; CLIENT UNBLOCK 1 ERROR x; CLIENT REPLY x; CLIENT REPLY SKIP; PING; CLIENT LIST TYPE x; CLIENT LIST ID x
    SELECT 2147483648; SELECT 16; SELECT x; EVALSHA short x; CLIENT KILL ID 0 x; EVAL_RO "return #redis.call('xgroup', 'help') > 0" 0
    WAIT x 1; WAIT 1 x; WAIT 1 -1; ROLE; ACL WHOAMI; ACL x; SCRIPT KILL; SCRIPT KILL x; SCRIPT x; MULTI; SCRIPT KILL; ROLE; EXEC
    MULTI; OBJECT x; EXEC; OBJECT FREQ absent; OBJECT ENCODING absent; OBJECT ENCODING; SET a text; OBJECT REFCOUNT a; MEMORY USAGE absent
    MEMORY USAGE a SAMPLES -1; MEMORY USAGE a SAMPLES x; MEMORY USAGE a x; CONFIG GET DataBases databases; CONFIG GET x; CONFIG GET s?v[e]
    CONFIG GET maxmemory-p*; CONFIG SET notify-keyspace-events A x; CONFIG SET notify-keyspace-events A notify-keyspace-events E
    COMMAND INFO x get|x; COMMAND DOCS x; COMMAND LIST x; COMMAND LIST FILTERBY x y; COMMAND LIST FILTERBY MODULE x
    COMMAND LIST FILTERBY PATTERN XINFO|G*; COMMAND GETKEYS x y; COMMAND GETKEYS object x y; COMMAND GETKEYS eval s 0
    COMMAND GETKEYS eval s 3 a; COMMAND GETKEYS zunion 3 a; COMMAND GETKEYS zunion 0 a; COMMAND GETKEYS sort a by store get x store y store z
    COMMAND GETKEYS georadius a 0 0 1 m storedist b; COMMAND GETKEYS georadiusbymember a store 1 m count 1 store b
    COMMAND GETKEYS xread count 1 streams a b 0 0; COMMAND GETKEYS xreadgroup group g c streams a b > >
    EVAL_RO "return redis.call('get', KEYS[1])" 1 a; EVAL_RO "return redis.call('del', 'a')" 0; EVAL_RO "return redis.call('publish', 1, 1)" 0
    EVAL_RO "#!lua~return 1" 0; EVAL_RO "#!lua flags=no-writes~return 1" 0; EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0
    SCRIPT LOAD "return 1"; EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0; EVAL "return redis.call('role')" 0
    EVAL "return redis.call('wait', 0, 0)" 0; EVAL "return redis.call('config', 'get', 'save')" 0; EVAL "return {true, false}" 0
    EVAL "redis.setresp(3) return {true, false, {big_number='1\\n2'}, {double=1.5}, {map={a=true}}, {set={a=1}}}" 0
    EVAL "return {{verbatim_string={string='a'}}, {verbatim_string={string='a', format='m'}}, {verbatim_string={string='', format='mkdx'}}}" 0
"""


@pytest.fixture
def wires(tenant, tmp_path):
    with redis_server(tmp_path) as reference:
        yield Wire(tenant), Wire(reference, login=False)


def table(wire):
    return {entry[0].decode(): entry for entry in wire("COMMAND", "INFO", *wire("COMMAND LIST"))}


def test_each_command_of_redis_is_served_or_says_that_it_is_left_out(wires):
    ours, theirs = map(table, wires)
    assert ours.keys() - theirs.keys() == {"client|setinfo"}
    assert wires[0]("COMMAND COUNT") == f":{len(wires[0]('COMMAND'))}"
    for name in [*theirs.keys() - ours.keys(), "hexpire", "httl", "json.get"]:
        reply = wires[0](name.split("|"))
        assert reply.startswith(("-ERR unknown command '", "-ERR unknown subcommand '", "-ERR This instance has cluster")), name
    left_out = (ROOT / "docs/reference/redis-commands.md").read_text().partition("## Left out")[2].lower()
    for name in theirs.keys() - ours.keys():
        assert f"`{name.replace('|', ' ')}`" in left_out or f"`{name.partition('|')[0]}`" in left_out, name
    for name in (name for name in ours if name.endswith("|help")):
        assert len(wires[0](name.split("|"))) == len(ours[name.split("|")[0]][9]), name


def test_arity_flags_and_keys_agree(wires):
    ours, theirs = map(table, wires)
    flags = {"+readonly", "+write", "+movablekeys"}
    for name in sorted(ours.keys() & theirs.keys()):
        own, other = ours[name], theirs[name]
        assert (own[1], own[3:6], flags & {*own[2]}) == (NEWER_ARITY.get(name, other[1]), other[3:6], flags & {*other[2]}), name
        words = [*name.split("|"), *range(2, 12)]
        calls = [["COMMAND", "GETKEYS", *words[:count]] for count in range(2, 11)]
        # Redis 7.0 finds no key in SORT_RO, or in PFMERGE without a source.
        if name not in {*NEWER_ARITY, "sort_ro", "pfmerge"}:
            assert wires[0].pipeline(*calls) == wires[1].pipeline(*calls), name
    assert wires[0].pipeline("COMMAND GETKEYS sort_ro a", "COMMAND GETKEYS pfmerge a b") == [[b"a"], [b"a", b"b"]]


def test_each_group_has_the_name_and_the_category_of_redis(wires):
    ours, theirs = map(table, wires)
    names = "ping info del get setbit pfadd hget sadd zadd geoadd lpop xinfo|groups multi eval publish"
    for name in names.split():
        (_, docs), (_, expected) = (wire("COMMAND", "DOCS", name) for wire in wires)
        assert docs == [b"group", expected[expected.index(b"group") + 1]]
        assert {*ours[name][6]} == {*theirs[name][6]} - {"+@fast", "+@slow", "+@dangerous"}
    assert sorted(wires[0]("COMMAND LIST FILTERBY ACLCAT hash")) == sorted(wires[1]("COMMAND LIST FILTERBY ACLCAT hash"))


@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_have_the_same_bytes(wires, protocol):
    lines = SAME_REPLIES.strip().replace("\n", ";").replace("~", "\n").split(";")
    for wire in wires:
        wire.send(f"HELLO {protocol}", "ECHO start", *map(shlex.split, lines), "QUIT")
    ours, theirs = (wire.file.read().partition(b"start")[2].splitlines() for wire in wires)
    assert ours == theirs and len(ours) >= len(lines)
