"""Exit codes 6 and 7 near the end of --request-timeout, and flags that must not be ignored."""

import time

import pytest
from harness.programs import free_ports
from harness.servers import Handler, Server


def slow_member(delay, outcome):
    """Rejects each request after `delay` seconds. A real member does that only within a narrow window of an election."""

    class Rejecting(Handler):
        def respond(self):
            self.server.seen.append(self.command)
            time.sleep(delay)
            problem = {"type": "about:blank", "title": "No leader", "status": 503, "code": "no-leader", "detail": "no leader"}
            return 503, {**problem, "retryable": True, "outcome": outcome, "trace_id": "0"}, "application/problem+json"

    return Server(Rejecting)


@pytest.mark.parametrize(
    ("timeout", "delay", "outcome", "code"),
    [
        pytest.param("3500ms", 2, "not-applied", 6, id="a second attempt would be cut short"),
        pytest.param("100ms", 0.15, "not-applied", 6, id="the last attempt outlasts the deadline"),
        pytest.param("30", 0, "unknown", 7, id="the member does not know"),
    ],
)
def test_rejected_write_keeps_its_outcome(command, timeout, delay, outcome, code):
    with slow_member(delay, outcome) as member:
        kv = command.with_env(KVFLEET_ENDPOINT=member.url, KVFLEET_TOKEN="token")
        assert "(no-leader)" in kv("put", "a", "x", "--request-timeout", timeout, code=code).stderr
        assert member.seen == ["PUT"]


def test_commands_work_without_a_time_limit(kv):
    for arguments in [("put", "a", "x"), ("get", "a"), ("ls",), ("export",), ("whoami",), ("del", "a"), ("import", "-")]:
        kv(*arguments, "--request-timeout=0", stdin='{"key":"b","value":"x"}\n')


def test_flag_for_the_api_server_is_not_ignored_at_an_endpoint(command):
    kv = command.with_env(KVFLEET_ENDPOINT=f"http://127.0.0.1:{free_ports(1)[0]}", KVFLEET_TOKEN="token")
    for flag in ["--as", "--token", "--password", "--cluster", "--server"]:
        message = kv("del", "a", flag, "s3cr3t", code=2).stderr
        assert f"{flag} is for the API server" in message and "s3cr3t" not in message


def test_variables_name_the_members_unless_a_flag_names_another_target(kv, group):
    kv = kv.with_env(KVFLEET_ADMIN=f"127.0.0.1:{group.members[0].admin}", KVFLEET_ADMIN_TLS_DIR=group.certs)
    assert group.cluster_id in kv("status", "-o", "json", "--request-timeout=0").text
    assert "KVFLEET_ADMIN" in kv("failover", "--context", "staging", code=2).stderr
    assert "--admin" in kv("failover", "staging", code=2).stderr
