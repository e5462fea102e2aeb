"""status, members, top and failover through the admin ports of bare processes."""

import contextlib
import itertools
import json
import shutil
import signal

import pexpect
import pytest
from harness.group import STABLE_LEADER, Group
from harness.programs import TIMEOUT, repeatedly, wait_for

FAST = ("--interval", "300ms")
LONG = "checkout-" * 6 + "eu"


def await_json(command, arguments, condition):
    """Repeats a command, because a member of an overloaded machine can miss its deadline."""

    def attempt():
        result = command(*arguments, "-o", "json", code=None)
        return result.code == 0 and condition(document := result.json()) and document

    return wait_for(f"the expected output of {arguments[0]}", attempt)


def await_text(command, arguments, *parts):
    def attempt():
        text = command(*arguments, code=None).text
        return all(part in text for part in parts) and text

    return wait_for(f"{parts} in the output of {arguments[0]}", attempt)


def await_health(command, flags, health):
    return await_json(command, ["status", *flags], lambda status: status["health"] == health and not status["missing"])


def row(text, name):
    return next(line.split() for line in text.splitlines() if line.startswith(f"{name} "))


@contextlib.contextmanager
def frozen(member):
    member.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        member.process.send_signal(signal.SIGCONT)


def reading(group, tenant, member):
    return repeatedly(lambda: group.request("GET", "keys/missing", tenant, member), 0.01)


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    tenants = [{"name": "acme"}, {"name": "busy"}]
    with Group(tmp_path_factory.mktemp("trio"), tenants, size=3, flags=["--tenant-metrics=5", STABLE_LEADER]) as group:
        yield group


def test_status_and_members_describe_the_group(command, trio):
    trio.request("PUT", "keys/a", content=b"1").raise_for_status()
    status = await_health(command, trio.admin_flags(), "Healthy")
    assert (status["clusterId"], status["readyMembers"], status["warnings"]) == (trio.cluster_id, 3, [])
    assert status["shards"][0]["primary"] == trio.leader().name
    assert {tenant["name"]: tenant["keys"] for tenant in status["tenants"]} == {"acme": 1, "busy": 0}
    assert "\x1b" not in await_text(command, ["status", *trio.admin_flags()], "Healthy", "3 of 3 ready", "acme")
    members = await_json(command, ["members", *trio.admin_flags()], lambda members: not members["warnings"])["items"]
    assert sorted(member["role"] for member in members) == ["Follower", "Follower", "Primary"]


def test_members_that_were_not_asked_are_not_called_ready(command, trio):
    leader = trio.leader()
    status = await_health(command, [f"--admin=https://127.0.0.1:{leader.admin}/", "--tls-dir", trio.certs], "Healthy")
    assert (status["readyMembers"], status["desiredMembers"]) == (1, 3)
    assert "pass --admin for every member" in status["warnings"][0]
    follower = trio.followers()[0]
    assert await_health(command, trio.admin_flags([follower]), "Unknown")["reason"] == "PrimaryNotReached"


def test_frozen_member_is_marked_and_the_rest_is_shown(command, trio):
    leader = trio.leader()
    follower = trio.followers()[0]
    with frozen(follower):
        status = await_health(command, trio.admin_flags(), "Degraded")
        assert any(warning.startswith(f"--admin 127.0.0.1:{follower.admin}: ") for warning in status["warnings"])
        await_json(command, ["status", *trio.admin_flags([leader])], lambda status: "not replicating" in status["message"])
        text = await_text(command, ["top", *trio.admin_flags(), *FAST], "at least")
        assert row(text, follower.name)[1:] == ["unreachable", *"-" * 9]
    await_health(command, trio.admin_flags(), "Healthy")


def test_group_without_quorum_is_unavailable(command, tmp_path):
    with Group(tmp_path / "group", size=3) as group:
        leader = group.leader()
        for member in group.members:
            if member is not leader:
                member.kill()
        status = await_json(command, ["status", *group.admin_flags()], lambda status: status["health"] == "Unavailable")
        assert len(status["warnings"]) == 2
        assert [member["name"] for member in status["shards"][0]["members"] if member["responds"]] == [leader.name]
        leader.kill()
        for name in ("status", "members", "top"):
            assert f"127.0.0.1:{leader.admin}" in command(name, *group.admin_flags(), code=6).stderr


def test_top_names_the_tenant_that_causes_the_load(command, trio):
    def is_loaded(top):
        return top["complete"] and all(member["rates"]["requestsPerSecond"] > 0 for member in top["members"][:2])

    with reading(trio, "busy", trio.members[0]), reading(trio, "busy", trio.members[1]):
        top = await_json(command, ["top", *trio.admin_flags(), "--interval=1s"], lambda top: is_loaded(top) and len(top["tenants"]) == 2)
    busy, idle = top["tenants"]
    assert (busy["name"], idle["rates"]["requestsPerSecond"]) == ("busy", 0)
    assert busy["rates"]["clientErrorsPerSecond"] == pytest.approx(top["total"]["requestsPerSecond"], abs=6)
    assert busy["rates"]["p99Seconds"] > 0
    assert (top["total"]["errorsPerSecond"], top["members"][2]["rates"]["requestsPerSecond"]) == (0, 0)


def test_stream_continues_across_a_restart(command, group):
    member = group.members[0]
    for _ in range(50):
        group.request("GET", "usage")
    with command.background("top", *group.admin_flags(), *FAST, "--watch", "-o", "json") as top:
        assert json.loads(top.stdout.readline())["members"][0]["name"] == "a"
        member.kill()
        assert b"no sample" in top.stderr.readline()
        group.resume(member)
        with reading(group, "acme", member):
            while not (rate := (json.loads(top.stdout.readline())["total"] or {}).get("requestsPerSecond")):
                pass
        assert rate > 0
        top.terminate()
        assert top.wait() == 0


def test_live_top_marks_an_old_sample_and_restores_the_terminal(command, group):
    top = command.on_terminal("top", *group.admin_flags(), *FAST)
    top.expect_exact("\x1b[?1049h")
    top.expect("requests/s")
    group.members[0].kill()
    top.expect(r"\x1b\[31mThis sample is \d+s old")
    top.sendintr()
    top.expect_exact("\x1b[?1049l")
    assert top.wait() == 0


def test_wrong_flags_name_the_remedy(command, group, trio, tmp_path):
    port = f"--admin=127.0.0.1:{group.members[0].admin}"
    assert "--tls-dir" in command("status", port, code=2).stderr
    assert "ca.crt" in command("status", port, "--tls-dir", tmp_path, code=2).stderr
    assert trio.cluster_id in command("status", port, "--tls-dir", trio.certs, code=5).stderr
    assert "hunter2" not in command("top", "--admin=https://me:hunter2@127.0.0.1:1", "--tls-dir", group.certs, code=2).stderr
    assert "--admin" in command("members", code=2).stderr


def test_certificate_of_a_member_can_read(command, group, tmp_path):
    for name in ("ca.crt", "tls.crt", "tls.key"):
        shutil.copy(group.certs / name, tmp_path)
    await_health(command, [f"--admin=localhost:{group.members[0].admin}", "--tls-dir", tmp_path], "Healthy")


def test_member_logs_no_key_value_or_credential(tmp_path):
    """A support bundle includes the members' logs at any level."""
    with Group(tmp_path, flags=["--log-level=trace"]) as group:
        group.request("PUT", "keys/planted", content=b"planted").raise_for_status()
        login = {"tenant": "acme", "username": "ada", "password": "planted-password"}
        assert group.http.post(f"{group.members[0].url}/api/v1/auth/login", json=login).status_code == 401
        group.request("DELETE", "keys?prefix=planted/")
        group.request("POST", "counters/planted", json={"by": "planted"})
        group.request("GET", "planted")
        log = tmp_path / "a.log"
        wait_for("the last request in the log", lambda: "route-not-found" in log.read_text())
        for secret in ("planted", str(list(b"planted"))[1:-1], group.token(grant="admin")):
            assert secret not in log.read_text()


@pytest.fixture(scope="module")
def long_names(tmp_path_factory):
    group = Group(tmp_path_factory.mktemp("top"), [{"name": "acme"}, {"name": LONG}], flags=["--tenant-metrics=5"])
    group.members[0].name = "payments-production-europe-s0-0"
    with group:
        yield group


@pytest.fixture
def admin(long_names):
    return long_names.admin_flags()


@pytest.mark.parametrize("columns", [60, 80])
def test_top_fits_the_terminal(command, admin, columns):
    program, *rest = command.line(["top", *admin, "--once", "--interval=300ms"])
    options = {"env": command.with_env(NO_COLOR=1).environment, "encoding": "utf-8", "timeout": TIMEOUT}
    text = pexpect.spawn(program, rest, dimensions=(24, columns), **options).read()
    assert max(map(len, text.splitlines())) < columns, text
    assert all(part in text for part in ("-s0-0 ", "-eu ", "P99", "MEMORY", "KEYS")), text
    assert columns == 80 or "A wider terminal also shows USED" in text


@pytest.mark.parametrize("stop", [lambda top: top.send("xq"), lambda top: top.kill(signal.SIGTERM)], ids=["q", "SIGTERM"])
def test_top_quits_and_restores_the_terminal(command, admin, stop):
    top = command.on_terminal("top", *admin, "--interval=1h")
    top.expect("MEMBER")
    assert not top.getecho()
    stop(top)
    top.expect_exact("\x1b[?1049l")
    assert (top.wait(), top.getecho()) == (0, True)


def test_tenant_flag_selects_one_tenant(command, admin):
    for arguments in [("status",), ("top", "--interval=300ms")]:
        assert [one["name"] for one in command(*arguments, *admin, "-t", "acme", "-o", "json").json()["tenants"]] == ["acme"]
    assert "choose one of acme, " in command("status", *admin, "-t", "acne", code=3).stderr


def test_member_id_is_spelled_as_in_the_admin_api(command, long_names, admin):
    reported = long_names.admin("GET", "members").json()["id"]
    assert command("members", *admin, "-o", "json").json()["items"][0]["id"] == reported
    assert all(reported in command(name, *admin).text.split() for name in ("status", "members"))


def hand_over(command, *arguments):
    """Repeats a failover that is refused, because a member of an overloaded machine can be behind for a moment."""

    def attempt():
        result = command("failover", "-o", "json", *arguments, code=None)
        assert result.code in (0, 4), result.stderr
        return result.code == 0 and result.json()

    return wait_for("a failover", attempt)


def test_primary_moves_under_writes_and_no_acknowledged_write_is_lost(command, tmp_path):
    numbers, acknowledged = itertools.count(), []

    def write():
        number = next(numbers)
        if group.request("PUT", f"keys/k{number}", content=str(number)).is_success:
            acknowledged.append(number)

    with Group(tmp_path / "group", size=3, flags=[STABLE_LEADER]) as group:
        with repeatedly(write):
            for target in [*group.followers(), None]:
                written = len(acknowledged)
                wait_for("writes", lambda written=written: len(acknowledged) > written + 5)
                moved = hand_over(command, *group.admin_flags(), *(["--to", target.name] if target else []))
                assert moved["previousPrimary"] != moved["primary"] == group.leader().name
                assert target is None or moved["primary"] == target.name
        for number in acknowledged:
            assert group.request("GET", f"keys/k{number}").text == str(number)


def test_impossible_failover_is_explained_and_keeps_the_primary(command, tmp_path):
    with Group(tmp_path / "group", size=3, flags=[STABLE_LEADER]) as group:
        leader, (first, second) = group.leader(), group.followers()
        assert "already the primary" in command("failover", *group.admin_flags(), "--to", leader.name).text
        assert "one of a, b, c" in command("failover", *group.admin_flags(), "--to", "z", code=3).stderr
        assert "shard 4" in command("failover", *group.admin_flags(), "--shard", 4, code=3).stderr
        assert f"the primary is {leader.name}" in command("failover", *group.admin_flags([first]), code=2).stderr
        assert group.leader() is leader

        first.kill()
        assert f"{first.name} has not responded" in command("failover", *group.admin_flags(), "--to", first.name, code=4).stderr
        assert hand_over(command, *group.admin_flags())["primary"] == second.name == group.leader().name


def test_single_member_cannot_hand_over(command, group):
    assert "a is the only member" in command("failover", *group.admin_flags(), code=4).stderr
