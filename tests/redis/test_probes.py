"""Clients search some errors for the words of Redis, so those have no advice. The member's log has it."""

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server
from harness.redis_wire import Wire

BEFORE_LOGIN = ["PING", "HELLO", "HELLO 3", "HELLO 4", "CLUSTER INFO", "NOTHING a", "AUTH wrong", "AUTH a b", "HELLO 3 AUTH a b"]
AFTER_LOGIN = [
    *(f"CLUSTER {subcommand}" for subcommand in ("INFO", "SLOTS", "NODES", "SHARDS", "KEYSLOT a")),
    *("READONLY", "READWRITE", "ASKING", "SENTINEL masters", "SENTINEL get-master-addr-by-name main"),
    *("NOTHING a b", "JSON.GET a", "FT._LIST", "HEXPIRE a 1 FIELDS 1 b", "CLIENT CAPA redirect", "CLIENT MAINT_NOTIFICATIONS ON"),
    *("CONFIG NOTHING", "SELECT 16", "SELECT a", "HELLO 4", "AUTH wrong", "AUTH a b c", "SCRIPT KILL", f"EVALSHA {'0' * 40} 0"),
    *("OBJECT FREQ key", "LPUSH key a", "EXEC"),
    *(["EVAL", f"return redis.call({words})", 0] for words in ("'json.get', 'a'", "'cluster', 'info'")),
]
#: Hosted servers disable these, so clients expect the error of a Redis that has done so.
DISABLED = ["MODULE LIST", "FUNCTION LIST", "FCALL f 0", "DUMP key", "DEBUG SLEEP 0", "BGSAVE", "ACL LIST", "MEMORY DOCTOR"]


@pytest.mark.interop
def test_refusals_have_the_words_of_redis(tenant, tmp_path):
    disabled = [word for command in DISABLED for word in ("--rename-command", command.split()[0], "")]
    with redis_server(tmp_path, "--requirepass", tenant.token, *disabled) as reference:
        wires = [Wire(server, login=False) for server in (tenant, reference)]

        def compare(commands):
            for command in commands:
                ours, theirs = (wire(command) for wire in wires)
                assert ours == theirs and ours.startswith("-"), command

        compare(BEFORE_LOGIN)
        assert [wire.pipeline(["AUTH", tenant.token], "SET key v") for wire in wires] == [["+OK", "+OK"]] * 2
        compare([*AFTER_LOGIN, *DISABLED])
        assert [wire("RESET") for wire in wires] == ["+RESET"] * 2
        compare(["HELLO 3", "GET key"])


@pytest.mark.interop
@pytest.mark.parametrize("quota", ["quotaKeys", "quotaStorage"])
def test_full_tenant_has_the_error_of_a_full_redis(new_tenant, tmp_path, quota):
    with redis_server(tmp_path, "--maxmemory", "1") as reference:
        assert Wire(new_tenant(**{quota: 0}))("SET a 1") == Wire(reference, login=False)("SET a 1")


def test_log_has_the_advice_and_nothing_that_the_client_sent(tmp_path):
    with RedisGroup(tmp_path, size=1) as group:
        tenant = group.new_tenant(quotaKeys=0)
        wire, log = Wire(tenant), group.members[0].log
        for command, advice in [
            (["CLUSTER", "secret"], "Use a standalone client."),
            (["SET", "secret", "secret"], "spec.quota.keys"),
            (["AUTH", "secret", tenant.token], "the user name must be"),
            (["CONFIG", "SET", "secret", "secret"], "Change the Tenant"),
        ]:
            # A line is dropped if another of its kind was logged in the same second.
            wait_for(advice, lambda command=command, advice=advice: advice not in wire(command) and advice in log.read_text())
        assert "secret" not in log.read_text()

        wire.pipeline(*["DUMP a"] * 5_000)
        assert log.read_text().count("refused a Redis command") < 500
