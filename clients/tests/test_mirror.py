"""The mirror of both Python clients has only whole states, and keeps the last one during an outage."""

import json
import os
import random

import httpx
import pytest
from harness.programs import TIMEOUT, wait_for

from both_clients import in_thread, is_feed
from kvfleet import MirrorState, Operation, Refused, Unexpected, mirror
from test_client import bookmark, fed, fed_by, put


def values(state):
    return {key: record.value for key, record in state.items()}


def next_state(states):
    return in_thread(lambda: next(states)).result(TIMEOUT)


def test_states_are_immutable_and_have_only_the_prefix(member, other, proxied):
    other.put("m/a", "1")
    with proxied.mirror("m/") as flags, member.client("team") as neighbour:
        first = flags.state
        assert next_state(flags) is first
        neighbour.put("m/b", "of another tenant")
        other.put("n", "of another prefix")
        revision = other.batch([Operation.delete("m/a"), Operation.put("m/c", "2")]).revision
        second = next_state(flags)
        assert (values(first), values(second), second.revision, flags.state is second) == ({"m/a": b"1"}, {"m/c": b"2"}, revision, True)
        reading = in_thread(lambda: list(flags))
    assert reading.result(TIMEOUT) == []


def test_half_a_write_is_discarded_with_its_stream(other, proxy, proxied):
    def break_after_the_first_put(line):
        if '"m/b"' not in line or len(proxy.feeds()) > 1:
            return line
        other.delete("m/a")
        return None

    proxy.feed_rule = break_after_the_first_put
    with proxied.mirror("m/") as flags:
        next(flags)
        other.batch([Operation.put("m/a", "1"), Operation.put("m/b", "1")])
        assert list(next_state(flags)) == ["m/b"]
        other.put("m/c", "1")
        assert list(next_state(flags)) == ["m/b", "m/c"]


@pytest.mark.parametrize(("code", "status"), [("revision-compacted", 410), ("no-leader", 503), ("token-invalid", 401)])
def test_last_state_ages_until_the_mirror_recovers(other, proxy, proxied, monkeypatch, caplog, code, status):
    monkeypatch.setattr(mirror, "_RETRY_DELAY", 0.05)
    problem = {"code": code, "status": status}
    other.put("m/a", "old")
    with proxied.mirror("m/", give_up_after=None) as flags:
        old = next(flags)
        proxy.rule = lambda request, forward: httpx.Response(status, json=problem) if is_feed(request) else forward()
        proxy.feed_rule = lambda line: json.dumps({"type": "end", "problem": problem})
        other.put("m/a", "new")
        wait_for("retries", lambda: len(proxy.feeds()) > 3)
        age = flags.age
        assert flags.state is old and age > 0.1
        assert status != 401 or "the mirror of 'm/'" in caplog.text

        proxy.feed_rule = lambda line: line
        proxy.rule = lambda request, forward: forward()
        assert values(next_state(flags)) == {"m/a": b"new"}
        wait_for("a lower age", lambda: flags.age < age)


def test_load_reports_a_refusal_and_a_member_that_is_too_old(member, connect, proxy, proxied):
    refused = connect(member.endpoint("acme"), "revoked").mirror()
    with pytest.raises(Refused, match="token-invalid"), refused:
        pass
    with pytest.raises(RuntimeError, match="not loaded"):
        assert refused.state

    proxy.feed_rule = lambda line: line.replace(',"whole":true', "")
    with pytest.raises(Unexpected, match="upgrade the members"):
        next(proxied.mirror())
    connect(member.endpoint("acme"), member.tokens["acme"]).put("old", "1")
    assert next(proxied.changes(prefix="old", initial=True)).key == "old"


@pytest.mark.parametrize(("store", "revisions"), [(9, [9]), (5, [9, 5])], ids=["a member lags", "the store went back"])
def test_older_state_is_published_only_if_the_store_has_gone_back(store, revisions):
    def respond(resource, query):
        if resource == "keys":
            assert query["consistency"] == "linearizable"
            return httpx.Response(200, json={"items": [], "revision": 9 if len(seen) < 2 else store})
        seen.append(flags._state and flags._state.revision)
        revision = 9 if len(seen) == 2 else 5
        return fed(put("a", revision, initial=True), bookmark(revision, whole=True))

    seen = []
    flags = fed_by(respond).mirror()
    with flags:
        wait_for("four streams", lambda: len(seen) > 3)
    assert list(dict.fromkeys(seen)) == [None, *revisions]


def test_mirror_recovers_from_any_exception(other, proxied, monkeypatch, caplog):
    def fail_once(_):
        del flags_itself._assemble
        raise MemoryError

    monkeypatch.setattr(mirror, "_RETRY_DELAY", 0.05)
    with proxied.mirror("m/") as flags:
        flags_itself = getattr(flags, "target", flags)
        flags_itself._assemble = fail_once
        other.put("m/a", "1")
        wait_for("the write", lambda: "m/a" in flags.state)
        wait_for("the log", lambda: "MemoryError" in caplog.text)


def test_state_behaves_like_a_dict_and_shares_its_base():
    seed = int(os.environ.get("KVFLEET_SEED") or random.randrange(1 << 32))
    print(f"KVFLEET_SEED={seed}")
    rng = random.Random(seed)
    model = {f"{number:03}": "initial" for number in range(400)}
    states = [MirrorState(0, dict(model), {})]
    for revision in range(1, 300):
        key = f"{rng.randrange(450):03}"
        model[key] = rng.choice([None, revision])
        states.append(MirrorState(revision, states[-1]._base, states[-1]._recent | {key: model[key]}))
        expected = sorted((key, value) for key, value in model.items() if value is not None)
        assert (list(states[-1].items()), len(states[-1]), states[-1].get(key)) == (expected, len(expected), model[key])
    assert len({id(state._base) for state in states}) < 30
