"""The Python client tolerates the unknown fields and error codes of a later release."""

import contextlib
import threading

import httpx
import pytest
from harness.member import Member, clear

import kvfleet
import later_server
import test_conformance


@contextlib.contextmanager
def later(member, **options):
    with later_server.create(0, httpx.URL(member.url).port, **options) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield Member(f"http://127.0.0.1:{server.server_port}", member.tokens)
        finally:
            server.shutdown()


def test_every_object_but_a_tenants_data_gets_a_field():
    text = '{"a":[{},{"value":{"b":{}},"meta":{"c":"}"},"d":{"e":1.00}}]}'
    wanted = '{"a":[{+},{"value":{"b":{}},"meta":{"c":"}"},"d":{"e":1.00,+},+}],+}'
    assert later_server.extend(text) == wanted.replace("+", later_server.ADDED)


@pytest.mark.parametrize("scenario", test_conformance.SCENARIOS)
def test_scenario_with_unknown_fields(member, scenario):
    with later(member) as proxy:
        test_conformance.test_scenario(proxy, scenario)


def test_an_unknown_code_keeps_its_status_text_and_retry_after(member):
    with later(member, new_codes=True) as proxy:
        with kvfleet.Client(proxy.endpoint("slow"), proxy.tokens["slow"]).repeating(0) as client, pytest.raises(kvfleet.Refused) as caught:
            for _ in range(100):
                client.usage()
        error = caught.value
        assert (error.code, error.status, error.retryable, error.retry_after) == ("new-rate-limited", 429, True, 1)
        assert "rate limit" in error.detail
        with proxy.client("acme") as client:
            clear(client)
            results = client.batch_of_each([kvfleet.Operation.put("a", "1"), kvfleet.Operation.create("a", "2")]).results
        assert (results[1].code, results[1].status) == ("new-key-exists", 409)


def test_an_unknown_outcome_is_read_as_unknown():
    error = kvfleet.Refused({"code": "no-leader", "status": 503, "outcome": "partly-applied"})
    assert error.outcome == "unknown" and "may have taken effect" in str(error)
