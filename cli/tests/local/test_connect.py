"""Endpoints, token and CA files, timeouts, exit codes and problem documents."""

import json
import subprocess
import time

import pytest
from harness.cli.streams import Relay
from harness.ports import free_ports
from harness.programs import TIMEOUT, built
from harness.servers import Handler, Server

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16"]


def problem(result):
    assert result.stdout == b""
    document = json.loads(result.stderr)
    assert document.keys() >= {"type", "title", "status", "code", "detail", "retryable"}
    return document


def test_token_file_may_be_saved_by_windows(command, group, tmp_path):
    token, arguments = group.token(), ("usage", "--endpoint", group.members[0].url, "--token-file")
    for encoding in ENCODINGS:
        (tmp_path / "token").write_bytes(f"{token}\r\n".encode(encoding))
        command(*arguments, "token")
    (tmp_path / "token").write_bytes(token.encode("utf-16-le"))
    assert "UTF-16 with a byte order mark" in command(*arguments, "token", code=2).stderr
    command(*arguments, "/dev/stdin", stdin=f'"Bearer {token}"\n')
    for text in ["", f"{token}\n{token}\n"]:
        (tmp_path / "token").write_text(text)
        assert "one token on one line" in command(*arguments, "token", code=2).stderr
    assert "--token-file absent" in command(*arguments, "absent", code=2).stderr
    assert token not in command(*arguments, token, code=2).stderr


def test_tls_is_verified_against_the_ca_file(kv, group, tmp_path):
    access = group.certs / "access.json"
    access.write_text(json.dumps({**json.loads(access.read_text()), "tls": "Required"}))
    group.members[0].wait_for("TLS", lambda: group.request("GET", "usage").status_code == 403)
    assert "tls-required" in kv("get", "a", code=5).stderr
    secure = kv.with_env(KVFLEET_ENDPOINT=group.endpoint().replace("http:", "https:"))
    for encoding in ENCODINGS:
        (tmp_path / "ca.crt").write_bytes((group.certs / "data-ca.crt").read_text().replace("\n", "\r\n").encode(encoding))
        secure("put", "a", encoding, "--ca-file", "ca.crt")
        assert secure.with_env(KVFLEET_CA_FILE="ca.crt")("get", "a").text == encoding
    subprocess.run([built("kvnode"), "certs", "--out", tmp_path / "other"], check=True, capture_output=True)
    for arguments in [("--ca-file", "other/data-ca.crt"), ()]:
        message = secure("put", "a", "unverified", *arguments, code=1).stderr
        assert "--ca-file" in message and "Secret's `ca.crt`" in message and "data-ca.crt" in message
    message = secure("get", "a", "--ca-file", group.token_file(), code=2).stderr
    assert "PEM" in message and "data-ca.crt" in message
    assert secure("get", "a", "--ca-file", "ca.crt").text == ENCODINGS[-1]


def test_unreachable_endpoint_is_unavailable(command, tmp_path):
    server = f"127.0.0.1:{free_ports(1)[0]}"
    kv = command.with_env(KVFLEET_ENDPOINT=f"http://{server}", KVFLEET_TOKEN="token")
    for arguments in [("get", "a"), ("put", "a", "x"), ("del", "a"), ("ls",), ("watch",), ("export", "-f", "out"), ("whoami",)]:
        document = problem(kv(*arguments, "--request-timeout", "300ms", "-o", "json", code=6))
        assert (server in document["detail"], document["retryable"]) == (True, True)
    assert list(tmp_path.iterdir()) == []


def test_errors_have_exit_codes_and_problem_documents(kv, group):
    revision = kv("put", "a", "x", "-o", "json").json()["revision"]
    for arguments, code, name in [
        (("get",), 2, "invalid-usage"),
        (("put", "k" * 600, "x"), 2, "invalid-key"),
        (("get", "a", "--endpoint", "kv:8080"), 2, "invalid-usage"),
        (("get", "absent"), 3, "key-not-found"),
        (("put", "a", "y", "--if-absent"), 4, "precondition-failed"),
        (("get", "a", "--endpoint", group.endpoint("other")), 5, "tenant-forbidden"),
    ]:
        assert problem(kv(*arguments, "-o", "json", code=code))["code"] == name
        assert kv(*arguments, code=code).stderr.startswith("error: ")
    assert problem(kv("put", "a", "y", "--if-absent", "-o", "json", code=4))["current_revision"] == revision
    assert "KVFLEET_TOKEN was rejected" in kv.with_env(KVFLEET_TOKEN="wrong")("get", "a", code=5).stderr
    assert "--endpoint" in kv.with_env(KVFLEET_ENDPOINT=None)("get", "a", code=2).stderr


def test_write_without_a_response_is_unknown_and_not_repeated(kv, group):
    with Relay(group.members[0], 0) as relay, kv.background("put", "a", "first", "--endpoint", relay.endpoint, "-o", "json") as process:
        relay.wait_until_stalled()
        kv("put", "a", "second")
        relay.cut()
        assert process.wait(TIMEOUT) == 7
        assert json.load(process.stderr)["code"] == "outcome-unknown"
    assert kv("get", "a").text == "second"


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
        result = kv("put", "a", "x", "--request-timeout", timeout, code=None)
        assert member.seen == ["PUT"]
        assert result.code == code and "(no-leader)" in result.stderr


def scripted_member(*responses):
    """Sends these responses in order, each with `Retry-After: 1`, and records the time of each request. None closes the connection."""

    class Scripted(Handler):
        def respond(self):
            self.server.seen.append(time.monotonic())
            return responses[len(self.server.seen) - 1]

        def end_headers(self):
            self.send_header("Retry-After", "1")
            super().end_headers()

    return Server(Scripted)


def refusal(status, code):
    problem = {"type": "about:blank", "title": "", "detail": "", "trace_id": "0"}
    return status, {**problem, "status": status, "code": code, "retryable": status == 429}


def test_retry_obeys_retry_after(command):
    with scripted_member(refusal(429, "rate-limited"), refusal(404, "key-not-found")) as member:
        command.with_env(KVFLEET_ENDPOINT=member.url, KVFLEET_TOKEN="token")("get", "a", code=3)
    first, second = member.seen
    assert second - first >= 1


@pytest.mark.parametrize(("status", "reason"), [(409, "out-of-bounds"), (400, "invalid-ttl"), (401, "token-expired")])
def test_refused_retry_of_a_lost_update_has_an_unknown_outcome(command, status, reason):
    with scripted_member(None, refusal(status, reason)) as member:
        command.with_env(KVFLEET_ENDPOINT=member.url, KVFLEET_TOKEN="token")("incr", "a", code=7)
    assert len(member.seen) == 2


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


def test_first_of_the_clients_endpoints_is_used(group, kv):
    kv.with_env(KVFLEET_ENDPOINT=f"{group.endpoint()} ,{group.endpoint()}")("put", "listed", "yes")
    assert kv("get", "listed").text.strip() == "yes"
