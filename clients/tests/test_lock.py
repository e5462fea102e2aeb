"""The lock of both Python clients, against a real member and through a proxy that loses or holds back requests."""

import asyncio
import json
import threading
import time

import httpx
import pytest
from harness.programs import TIMEOUT, wait_for

from both_clients import in_thread, is_feed
from kvfleet import AsyncClient, Client, Closed, LockLost, Refused, Unreachable
from kvfleet import lock as protocol

#: A TTL that outlasts every test, so that only a release or a removal frees the lock.
LONG = 3_600


def writes(proxy):
    return [request for request in proxy.requests if request.method in ("PUT", "PATCH")]


def await_loss(lock):
    in_thread(lock.lost.wait).result(TIMEOUT)


@pytest.fixture
def renews_often(monkeypatch):
    """Renews a `LONG` lock every 50 ms, so that a slow machine cannot lose it."""
    monkeypatch.setattr(protocol, "_RENEW_AFTER", 0.05 / LONG)


def test_second_contender_waits_without_polling_and_gets_a_higher_number(member, other, proxy, proxied):
    second = proxied.lock("leader", holder="second", ttl=LONG)
    with other.lock("leader", holder="first", ttl=LONG) as first, member.client("team") as neighbour:
        record = other.get("leader")
        assert (json.loads(record.value)["holder"], record.revision) == ("first", first.fencing_number)
        with neighbour.lock("leader", ttl=LONG) as in_another_tenant:
            assert in_another_tenant.held
        assert not second.try_acquire() and not second.held

        waiting = in_thread(second.acquire)
        wait_for("the stream", proxy.feeds)
        requests = len(proxy.requests)
        time.sleep(0.3)
        assert (len(proxy.requests), waiting.done(), first.held) == (requests, False, True)

    assert waiting.result(TIMEOUT) and second.held and not first.held and first.lost.is_set()
    assert second.fencing_number > first.fencing_number
    first.release()
    assert other.get("leader").revision == second.fencing_number
    second.release()
    assert other.get("leader") is None
    with pytest.raises(RuntimeError, match="one acquisition"):
        second.acquire()


def test_contenders_exclude_each_other(member, other, connect):
    client = connect(member.endpoint("acme"), member.tokens["acme"])
    numbers = []

    def increment(client):
        for _ in range(5):
            with client.lock("leader", ttl=LONG) as lock:
                numbers.append(lock.fencing_number)
                other.put("count", str(int(other.get("count").value) + 1))

    other.put("count", "0")
    for contender in [in_thread(lambda one=one: increment(one)) for one in (client, client, other)]:
        contender.result(TIMEOUT)
    assert other.get("count").value == b"15" and numbers == sorted(set(numbers))


def test_waiter_tries_again_after_the_ttl_if_no_event_comes(other, proxy, proxied):
    proxy.rule = lambda request, forward: proxy.hang() if is_feed(request) else forward()
    other.put("leader", "of another format", ttl=1)
    assert proxied.lock("leader", ttl=LONG).acquire(timeout=TIMEOUT)


def test_acquisition_ends_with_its_timeout_or_a_release(other, proxy, proxied):
    other.put("leader", "without a TTL")
    lock = proxied.lock("leader", ttl=LONG)
    waiting = in_thread(lock.acquire)
    wait_for("the stream", proxy.feeds)
    lock.release()
    with pytest.raises(Closed):
        waiting.result(TIMEOUT)

    assert not proxied.lock("leader").acquire(timeout=0.1)
    assert other.get("leader").value == b"without a TTL"


@pytest.mark.parametrize("successor", [None, b'{"holder":"next","id":"1"}'], ids=["deleted", "replaced"])
def test_holder_learns_of_a_lost_record_and_leaves_its_successor(other, proxy, proxied, renews_often, successor):
    with pytest.raises(LockLost, match="another holder"), proxied.lock("leader", ttl=LONG) as lock:
        if successor:
            other.put("leader", successor)
        else:
            other.delete("leader")
        await_loss(lock)
    assert not lock.held and not proxy.feeds()
    assert getattr(other.get("leader"), "value", None) == successor


def test_unexpected_exception_of_a_renewal_is_reported_as_a_loss(other, proxied, renews_often, monkeypatch):
    monkeypatch.setattr(protocol.RecordCalls, "patch", lambda *_, **__: 1 / 0)
    with pytest.raises(LockLost, match="ZeroDivisionError"), proxied.lock("leader", ttl=LONG) as lock:
        await_loss(lock)


def test_block_raises_for_a_loss_that_only_the_release_notices(other, proxied):
    with pytest.raises(LockLost, match="another holder"), proxied.lock("leader", ttl=LONG) as lock:
        other.delete("leader")
        with other.lock("leader", ttl=LONG):
            assert lock.held


def test_block_that_has_seen_the_loss_ends_normally(other, proxied, renews_often):
    with proxied.lock("leader", ttl=LONG) as lock:
        other.delete("leader")
        wait_for("the loss", lambda: not lock.held)


def test_loss_does_not_hide_the_exception_of_the_block(other, proxied, renews_often):
    with pytest.raises(KeyError, match="lost the lock 'leader'"), proxied.lock("leader", ttl=LONG) as lock:
        other.delete("leader")
        await_loss(lock)
        assert not lock.held
        raise KeyError("of the block")


def test_release_in_the_block_is_no_loss_even_if_its_response_is_lost(other, proxy, proxied):
    def lose_deletion(request, forward):
        response = forward()
        return None if request.method == "DELETE" and response.is_success else response

    proxy.rule = lose_deletion
    with proxied.lock("leader", ttl=LONG) as lock:
        lock.release()
    assert other.get("leader") is None


def test_lost_responses_neither_lose_the_lock_nor_change_its_number(other, proxy, proxied, renews_often, caplog):
    def lose_some(request, forward):
        is_lost = request.method in ("PUT", "PATCH") and len(writes(proxy)) in (1, 4)
        response = forward()
        return None if is_lost else response

    proxy.rule = lose_some
    with proxied.lock("leader", ttl=LONG) as lock:
        wait_for("renewals", lambda: len(writes(proxy)) > 7)
        (record,) = other.get_many(["leader"]).items
        assert lock.held and lock.fencing_number == record.create_revision < record.revision
    assert other.get("leader") is None
    assert "renewing the lock 'leader' failed" in caplog.text


def test_callers_of_one_client_wait_in_a_queue(other, proxy, proxied):
    def hold():
        with proxied.lock("leader", ttl=LONG):
            pass

    with other.lock("leader", ttl=LONG):
        callers = [in_thread(hold) for _ in range(20)]
        wait_for("the first attempts", lambda: len(writes(proxy)) == len(callers) and proxy.feeds())
        assert len(proxy.feeds()) == 1
    for caller in callers:
        caller.result(TIMEOUT)
    assert len(proxy.requests) <= 7 * len(callers)


def test_acquisition_outlasts_a_full_tenant(member, connect, caplog):
    client = connect(member.endpoint("small"), member.tokens["small"])
    with pytest.raises(Refused, match="key-count-exceeded"):
        for number in range(100):
            client.put(str(number), "")

    lock = client.lock("leader")
    waiting = in_thread(lock.acquire)
    wait_for("the warning", lambda: "key-count-exceeded" in caplog.text)
    client.delete_range("", all=True)
    assert waiting.result(TIMEOUT)
    lock.release()


def test_renewal_does_not_queue_behind_other_calls(member, other, proxy, renews_often):
    async def main():
        async with AsyncClient(proxy.endpoint("acme"), member.tokens["acme"]) as client, client.lock("leader", ttl=LONG):
            proxy.rule = lambda request, forward: proxy.hang() if request.method == "GET" else forward()
            load = asyncio.gather(*(client.with_timeout(60).repeating(0).get("a") for _ in range(1_000)))
            await asyncio.to_thread(wait_for, "a full pool", lambda: sum(request.method == "GET" for request in proxy.requests) == 100)
            before = len(writes(proxy))
            await asyncio.to_thread(wait_for, "renewals", lambda: len(writes(proxy)) > before + 2, 20)
            load.cancel()

    asyncio.run(main())


def test_holder_is_told_while_the_server_hangs_and_never_holds_again(other, proxy, proxied, monkeypatch):
    # The lock is lost after 2 s, long before its record expires and before a request times out.
    monkeypatch.setattr(protocol, "_RENEW_AFTER", 1 / LONG)
    monkeypatch.setattr(protocol, "_LOST_AFTER", 2 / LONG)
    resumed = threading.Event()
    with proxied.lock("leader", ttl=LONG) as lock:
        proxy.rule = lambda request, forward: forward() if resumed.wait(TIMEOUT) else None
        await_loss(lock)
        assert not lock.held
        resumed.set()
        time.sleep(0.2)
        assert other.get("leader") and not lock.held
    assert other.get("leader") is None


def test_held_is_false_from_80_percent_of_the_ttl_after_the_write_was_sent(other, proxy, proxied, monkeypatch):
    pause = 0
    clock = time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: clock() + pause)

    def respond_late(request, forward):
        nonlocal pause
        if request.method == "PUT":
            pause = LONG * 0.2
        return forward()

    proxy.rule = respond_late
    lock = proxied.lock("leader", ttl=LONG, give_up_after=None)
    assert lock.acquire()
    # A renewal would extend the lock.
    proxy.rule = proxy.hang
    pause = LONG * 0.7
    assert lock.held
    pause = LONG * 0.8
    assert not lock.held
    await_loss(lock)


def test_cancelled_acquisition_removes_its_record(member, other, proxy):
    cancelled = threading.Event()
    proxy.rule = lambda request, forward: forward() if cancelled.wait(TIMEOUT) else None

    async def main():
        async with AsyncClient(proxy.endpoint("acme"), member.tokens["acme"]) as client:
            acquiring = asyncio.create_task(client.lock("leader", ttl=LONG).acquire())
            await asyncio.to_thread(wait_for, "the write", lambda: writes(proxy))
            acquiring.cancel()
            with pytest.raises(asyncio.CancelledError):
                await acquiring

            cancelled.set()
            feed = client.changes(since=since, key="leader")
            assert [(await asyncio.wait_for(anext(feed), TIMEOUT)).kind for _ in range(2)] == ["put", "delete"]

    since = other.put("start", "").revision
    asyncio.run(main())


def test_close_ends_a_held_lock_and_leaves_its_record(other, proxied):
    with pytest.raises(LockLost, match="closed"), proxied.lock("leader", ttl=LONG) as lock:
        proxied.close()
        await_loss(lock)
    assert other.get("leader") and not lock.held


def test_acquisition_reports_a_server_that_stays_unreachable(proxy, proxied):
    proxy.rule = lambda request, forward: None
    with pytest.raises(Unreachable):
        proxied.lock("leader", give_up_after=0.2).acquire()


@pytest.mark.parametrize("ttl", [0, 0.5, True, "15s", float("nan")])
def test_unusable_ttl_is_named(ttl):
    with Client("http://kv.example/api/v1/tenants/acme", http=httpx.Client()) as client, pytest.raises(ValueError, match="ttl="):
        client.lock("leader", ttl=ttl)
