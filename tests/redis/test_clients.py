"""CLIENT and SCRIPT KILL reach only the connections of one tenant."""

import select

import pytest
from harness.programs import wait_for
from harness.redis_group import issue
from harness.redis_wire import Wire, kinds


def test_client_list_has_only_the_open_connections_of_the_tenant(tenant, new_tenant):
    client, worker, stranger = tenant.client(client_name="web", protocol=3), Wire(tenant), Wire(new_tenant())
    assert stranger("CLIENT SETNAME stranger") == "+OK"
    worker.pipeline("CLIENT SETNAME 007", "SELECT 2", "SUBSCRIBE news")
    wait_for("the subscription", lambda: client.client_list("pubsub"))
    found = [[one[field] for field in ("name", "db", "flags", "resp")] for one in client.client_list()]
    assert found == [["007", "2", "P", "2"], ["web", "0", "N", "3"]]
    for selected in (client.client_list("normal"), client.client_list(client_id=[str(client.client_id()), "99"]), [client.client_info()]):
        assert [one["name"] for one in selected] == ["web"]
    assert kinds(stranger.pipeline("CLIENT LIST TYPE x", "CLIENT LIST ID x", "CLIENT LIST ID", "CLIENT INFO x")) == ["-ERR"] * 4
    assert worker("QUIT") == "+OK"
    wait_for("the end of the connection", lambda: len(client.client_list()) == 1)


def test_client_list_shows_other_connections_only_to_a_reader_of_all_keys(group, tenant):
    owner = Wire(tenant)
    owner("CLIENT SETNAME secret")
    for prefix, scope, is_shown in [("in:", "read", False), ("", "write", False), ("", "read", True)]:
        _, text = Wire(issue(group, tenant, prefix, scope)).pipeline("CLIENT SETNAME own", "CLIENT LIST")
        assert (b"name=own" in text, b"name=secret" in text) == (True, is_shown)


def address(pair):
    return "{}:{}".format(*pair)


def blocked(tenant, command):
    """Returns a connection that waits in the command, and its id."""
    wire, observer = Wire(tenant), Wire(tenant)
    number = wire("CLIENT ID")[1:]
    wire.send(command)
    wait_for(command, lambda: b"flags=b" in observer(f"CLIENT LIST ID {number}"))
    return wire, number


def test_address_is_that_of_the_client_on_every_route(group, tenant, other_shard):
    for member in (group.leader(), group.entry(), other_shard):
        wire = Wire(tenant.through(member), login=False)
        forged = "KVFLEET.ADDRESSES 127.0.0.9:1 127.0.0.9:2"
        assert kinds(wire.pipeline(forged, f"AUTH {tenant.token}", forged)) == ["-ERR", "+OK", "-ERR"]
        assert f" addr={address(wire.socket.getsockname())} laddr={address(wire.socket.getpeername())} " in wire("CLIENT INFO").decode()


def test_client_list_shows_the_state_of_each_connection(tenant):
    queuing, subscriber, client = Wire(tenant), Wire(tenant), tenant.client()
    assert queuing.pipeline("ACL WHOAMI", f"AUTH {tenant.name} {tenant.token}", "ACL WHOAMI")[::2] == [b"default", tenant.name.encode()]
    queuing.pipeline("MULTI", "GET a", "INCR a")
    subscriber.pipeline("SUBSCRIBE a", "SUBSCRIBE b", "PSUBSCRIBE c*")
    fields = ("flags", "multi", "sub", "psub", "cmd", "user")
    expected = [f"x 2 0 0 incr {tenant.name}", "P -1 2 1 psubscribe default", "N -1 0 0 client|list default"]
    wait_for(expected, lambda: [" ".join(one[field] for field in fields) for one in client.client_list()] == expected)


@pytest.mark.parametrize("command", ["BLPOP q 0", "XREAD BLOCK 0 STREAMS q $", "WAIT 9 0"])
def test_unblock_ends_a_blocked_command(tenant, command):
    control = Wire(tenant)
    control("WAIT 2 0")
    for reason, reply in [("", ":2" if "WAIT" in command else "*-1"), ("ERROR", "-UNBLOCKED")]:
        wire, number = blocked(tenant, command)
        assert b"blocked_clients:1" in control("INFO clients")
        assert control.pipeline(*[f"CLIENT UNBLOCK {number} {reason}"] * 2) == [":1", ":0"]
        assert kinds([wire.read(), wire("PING")]) == [reply, "+PONG"]


def test_unblock_that_races_with_a_push_loses_no_element(tenant):
    control, producer = Wire(tenant), Wire(tenant)
    for _ in range(5):
        wire, number = blocked(tenant, "BLPOP q 0")
        producer.send("RPUSH q job")
        outcome = [control(f"CLIENT UNBLOCK {number}"), wire.read(), producer.read(), producer("LPOP q")]
        assert outcome in ([":1", "*-1", ":1", b"job"], [":0", [b"q", b"job"], ":1", "$-1"])


def test_kill_closes_the_selected_connections(tenant):
    control, idle, subscriber = Wire(tenant), Wire(tenant), Wire(tenant)
    subscriber("SUBSCRIBE news")
    for command in ("BLPOP q 0", "WAIT 9 0"):
        wire, number = blocked(tenant, command)
        assert [*control.pipeline(*[f"CLIENT KILL ID {number}"] * 2), wire.read()] == [":1", ":0", ""]
    assert [control("CLIENT KILL TYPE pubsub"), subscriber.read(), idle("PING")] == [":1", "", "+PONG"]
    assert [control(f"CLIENT KILL {address(idle.socket.getsockname())}"), idle.read()] == ["+OK", ""]
    assert [control("CLIENT KILL ID 1"), control("CLIENT KILL ID 1 USER default SKIPME no"), control.read()] == [":0", ":1", ""]


def test_only_the_same_token_or_full_access_interrupts_a_connection(group, tenant, new_tenant):
    worker = issue(group, tenant, "in:", "read", "write")
    wire, number = blocked(worker, "BLPOP in:q 0")
    rules = [("in:", "read", "write"), ("", "read"), ("", "write")]
    for other in [new_tenant(), *(issue(group, tenant, *rule) for rule in rules)]:
        assert Wire(other).pipeline(f"CLIENT UNBLOCK {number}", "CLIENT KILL TYPE normal") == [":0", ":0"]
    assert [Wire(worker)(f"CLIENT UNBLOCK {number}"), wire.read()] == [":1", "*-1"]
    assert [Wire(tenant)(f"CLIENT KILL ID {number}"), wire.read()] == [":1", ""]


def test_client_info_has_the_fields_that_libraries_parse(tenant):
    assert tenant.client().client_info().keys() >= {"fd", "qbuf", "qbuf-free", "obl", "oll", "omem", "argv-mem", "tot-mem", "events"}


def test_subscriber_gets_no_pong_while_replies_are_off(tenant):
    wire = Wire(tenant)
    wire.send("HELLO 3", "SUBSCRIBE a", "CLIENT REPLY OFF", "SET off 1")
    wait_for("the write", lambda: tenant.client().get("off"))
    wire.send("PING", "CLIENT REPLY ON", "QUIT")
    assert wire.file.read().endswith(b"a\r\n:1\r\n+OK\r\n+OK\r\n")


def test_client_reply_drops_replies(tenant):
    wire = Wire(tenant)
    wire.send("INCR n", "CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "INCR n", "INCR n", "CLIENT REPLY OFF", "GET n", "CLIENT REPLY SKIP")
    wire.send("INCR n", "NOSUCH", "INCR n", "CLIENT REPLY ON", "GET n")
    assert [wire.read() for _ in range(4)] == [":1", ":3", "+OK", b"5"]


def kill_script(owner, script, *killers):
    """Sends SCRIPT KILL until the script ends. Returns its reply, and the kinds of replies to the killers."""
    replies = set()
    owner.send(["EVAL", script, 0])
    while not select.select([owner.socket], [], [], 0.02)[0]:
        replies.update(kinds([killer("SCRIPT KILL") for killer in killers]))
    return owner.read(), replies


def test_script_kill_ends_a_script(tenant):
    owner = Wire(tenant)
    reply, replies = kill_script(owner, "while true do pcall(function() while true do end end) end", Wire(tenant))
    assert reply.startswith("-ERR Script killed") and "+OK" in replies
    assert kinds([owner("EVAL", "return 1", 0), owner("SCRIPT KILL")]) == [":1", "-NOTBUSY"]


@pytest.mark.slow
def test_script_kill_spares_the_scripts_of_others(group, tenant, new_tenant):
    reply, replies = kill_script(Wire(tenant), "while true do end", Wire(new_tenant()), Wire(issue(group, tenant, "in:", "read", "write")))
    assert "exceeded" in reply and replies == {"-NOTBUSY"}


@pytest.mark.slow
def test_script_kill_spares_a_script_that_has_written(tenant):
    # A script can still be killed just before its write.
    script, owner, killer = "redis.call('set', 'a', 1) while true do end", Wire(tenant), Wire(tenant)
    reply, replies = wait_for("the write", lambda: "+OK" not in (result := kill_script(owner, script, killer))[1] and result)
    assert "exceeded" in reply and "-UNKILLABLE" in replies and owner("EXISTS a") == ":0"
