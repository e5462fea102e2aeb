"""The width and the keys of top, `-t` without Kubernetes, and the ids of members."""

import signal

import pexpect
import pytest
from harness.group import Group
from harness.programs import TIMEOUT

LONG = "checkout-" * 6 + "eu"


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    group = Group(tmp_path_factory.mktemp("top"), [{"name": "acme"}, {"name": LONG}], flags=["--tenant-metrics=5"])
    group.members[0].name = "payments-production-europe-s0-0"
    with group:
        yield group


@pytest.fixture
def admin(group):
    return group.admin_flags()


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


def test_member_id_is_spelled_as_in_the_admin_api(command, group, admin):
    reported = group.admin("GET", "members").json()["id"]
    assert command("members", *admin, "-o", "json").json()["items"][0]["id"] == reported
    assert all(reported in command(name, *admin).text.split() for name in ("status", "members"))
