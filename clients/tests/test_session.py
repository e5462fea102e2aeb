"""The renewal of sessions and token files. A script produces the timing and the failures of a refresh, which a real member cannot."""

import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from harness.programs import TIMEOUT

from kvfleet import Client, Operation, Refused, Unexpected, Unreachable, session
from test_client import fed, put

ENDPOINT = "http://kv.example/api/v1/tenants/acme"
DELETED = httpx.Response(204, headers={"kv-existed": "true"})


def pair(number, expires_in=900):
    tokens = {"access_token": f"access-{number}", "refresh_token": f"refresh-{number}"}
    return httpx.Response(200, json={**tokens, "token_type": "Bearer", "expires_in": expires_in})


def unauthorized(code="token-expired"):
    return httpx.Response(401, json={"code": code, "status": 401})


class Scripted:
    """Returns or raises its responses in order, and records the token of each request."""

    def __init__(self, *responses):
        self.responses = list(responses)
        self.tokens = []
        self.exhausted = threading.Event()

    def __call__(self, request):
        self.tokens.append(request.headers.get("authorization", "").removeprefix("Bearer "))
        response = self.responses.pop(0)
        if not self.responses:
            self.exhausted.set()
        if isinstance(response, Exception):
            raise response
        return response

    def login(self):
        return Client(ENDPOINT, "own", http=httpx.Client(transport=httpx.MockTransport(self))).login("ada", "correct horse")


def test_threads_share_one_refresh_of_an_expired_token():
    server = Scripted(pair(1, expires_in=0), pair(2), *[DELETED] * 8)
    with server.login() as client, ThreadPoolExecutor(8) as threads:
        assert all(threads.map(lambda key: client.repeating(TIMEOUT).delete(key), "abcdefgh"))
    assert server.tokens == ["", "refresh-1", *["access-2"] * 8]


def test_early_refresh_starts_in_the_last_third_and_may_fail(monkeypatch):
    now = 0
    monkeypatch.setattr(session.time, "monotonic", lambda: now)
    server = Scripted(pair(1), DELETED, httpx.ConnectError("refused"), DELETED, pair(2), DELETED)
    with server.login() as client:
        for now in (599, 600, 602):
            client.delete("a")
    assert server.tokens == ["", "access-1", "refresh-1", "access-1", "refresh-1", "access-2"]


def test_rejected_request_is_retried_only_once():
    server = Scripted(pair(1), unauthorized(), pair(2), unauthorized())
    with server.login() as client, pytest.raises(Refused, match="token-expired"):
        client.delete("a")
    assert server.tokens == ["", "access-1", "refresh-1", "access-2"]


def test_lost_refresh_is_repeated_without_another_request():
    server = Scripted(pair(1, expires_in=0), httpx.ReadError("reset"), pair(2))
    with server.login() as client:
        with pytest.raises(Unreachable) as raised:
            client.repeating(0).delete("a")
        assert raised.value.outcome == "not-applied"
        assert server.exhausted.wait(TIMEOUT)
    assert server.tokens == ["", "refresh-1", "refresh-1"]


def test_wrong_current_password_is_sent_once():
    with Scripted(pair(1), unauthorized("login-failed")).login() as client, pytest.raises(Refused, match="login-failed"):
        client.update_user("ada", password="a", current_password="b")


def test_idle_feed_outlives_several_tokens_and_ends_with_its_session():
    expired = fed({"type": "end", "problem": unauthorized().json()})
    renewals = [pair(1), expired, unauthorized(), pair(2), expired, unauthorized(), pair(3)]
    with Scripted(*renewals, fed(put("a", 8)), unauthorized(), unauthorized("token-invalid")).login() as client:
        feed = client.changes(since=7)
        assert next(feed).revision == 8
        with pytest.raises(Refused, match="token-invalid"):
            next(feed)


def test_errors_omit_secrets():
    with pytest.raises(Unexpected) as unexpected:
        Scripted(httpx.Response(200, json={"access_token": "hunter2"})).login()
    with pytest.raises(ValueError, match="line break") as invalid:
        Client(ENDPOINT, "hunter2\nhunter2")
    with pytest.raises(ValueError, match="`endpoint` is a token") as swapped:
        Client("eyJhunter2", ENDPOINT)
    with pytest.raises(ValueError, match="`token_file` is a token") as misplaced:
        Client(ENDPOINT, token_file="eyJhunter2")
    assert "hunter2" not in repr([unexpected.value, invalid.value, swapped.value, misplaced.value])


CALLS = {
    "put": lambda client: client.put("rotated", "1"),
    "one attempt": lambda client: client.repeating(0).add("rotated-counter", 1),
    "changes": lambda client: next(client.changes(initial=True)),
    "export": lambda client: list(client.export_records()),
    "import": lambda client: client.import_records([Operation.put("rotated", "2")]),
}


@pytest.fixture
def secret(member, tmp_path):
    (tmp_path / "endpoint").write_text(member.endpoint("acme"))
    (tmp_path / "token").write_text("revoked")
    with member.client("acme") as client:
        client.put("rotated", "0")
    return tmp_path


@pytest.mark.parametrize("call", CALLS)
def test_a_rotated_token_is_used(member, secret, call):
    with Client.from_secret(secret) as client:
        with pytest.raises(Refused, match="token-invalid"):
            CALLS[call](client)
        (secret / "token").write_text(member.tokens["acme"] + "\n")
        assert CALLS[call](client)


@pytest.mark.parametrize("damage", [lambda file: file.unlink(), lambda file: file.write_text("")], ids=["missing", "empty"])
def test_an_unusable_token_file_leaves_the_refusal(secret, damage):
    with Client.from_secret(secret) as client:
        damage(secret / "token")
        with pytest.raises(Refused, match="token-invalid"):
            client.get("rotated")
