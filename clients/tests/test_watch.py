"""Both Python clients watch a key, stop when they are closed, and report a server that stays unreachable."""

import asyncio
import socket
import time

import httpx
import pytest
from harness.group import Group
from harness.programs import TIMEOUT, wait_for

from both_clients import in_thread, is_feed
from kvfleet import AsyncClient, Client, Refused, Unreachable, retries

STREAMS = {
    "feed": lambda client, **options: client.changes(since=1, key="port", **options),
    "watch": lambda client, **options: client.watch("port", **options),
}


def seen(watch):
    state = in_thread(lambda: next(watch)).result(TIMEOUT)
    return state.value, state.revision


def test_watch_delivers_every_state_of_only_its_key(member, other, proxy, proxied):
    watch = proxied.watch("port")
    assert next(watch).record is None

    large = b"\xff" * 5_000
    other.put("port2", "another key")
    with member.client("team") as neighbour:
        neighbour.put("port", "another tenant")
    written = [other.put("port", "80"), other.put("port", large), other.patch("port", meta={"a": "b"}), other.put("port", "81")]
    other.delete("port")
    listed = other.push("port", ["x" * 2_000])

    assert [seen(watch) for _ in written] == list(zip([b"80", large, large, b"81"], [one.revision for one in written]))
    assert seen(watch)[0] is None
    assert seen(watch) == (b'["' + b"x" * 2_000 + b'"]', listed.revision)
    assert proxy.feeds()[-1].url.params["key"] == "port"


def test_watch_resumes_after_broken_connections(other, proxy, proxied):
    proxy.rule = lambda request, forward: None if len(proxy.requests) % 3 == 1 else forward()
    proxy.feed_rule = lambda line: line if "bookmark" in line else None
    watch = proxied.watch("port")
    next(watch)
    for value in (b"1", b"2", b"3"):
        revision = other.put("port", value).revision
        assert seen(watch) == (value, revision)


def test_watch_reads_again_after_a_reconnection(other, proxy, proxied):
    other.put("port", "lost")
    watch = proxied.watch("port")
    next(watch)
    # The feed has no event for the new value, as after a start from an older volume.
    proxy.feed_rule = lambda line: line if "bookmark" in line and len(proxy.feeds()) > 1 else "" if "put" in line else None
    revision = other.put("port", "current").revision
    assert seen(watch) == (b"current", revision)


def test_put_without_a_value_differs_from_an_empty_one(other, proxied):
    since = other.push("long", ["x" * 2_000]).revision - 1
    other.put("empty", "")
    feed = proxied.changes(since=since)
    assert [(change.value_omitted, change.item.value) for change in (next(feed), next(feed))] == [(True, None), (False, b"")]


def test_dropped_feed_frees_its_place_at_the_member(other, member, connect):
    since = other.put("port", "80").revision - 1
    client = connect(member.endpoint("acme"), member.tokens["acme"])
    # A member allows a tenant 100 feeds.
    for _ in range(120):
        assert next(client.changes(since=since, give_up_after=10)).key == "port"


def test_watch_reads_again_after_410_and_yields_only_a_different_state(other, proxy, proxied):
    other.put("same", "old")
    other.put("changed", "old")
    same = proxied.watch("same")
    changed = proxied.watch("changed")
    assert seen(same)[0] == seen(changed)[0] == b"old"

    other.put("changed", "no longer in the history")
    oldest = other.put("changed", "new").revision
    gone = httpx.Response(410, json={"code": "revision-compacted", "status": 410})
    proxy.rule = lambda request, forward: gone if int(request.url.params.get("since", oldest)) < oldest else forward()
    assert seen(changed) == (b"new", oldest)

    waiting = in_thread(lambda: seen(same))
    wait_for("the stream after the read", lambda: int(proxy.feeds()[-1].url.params["since"]) >= oldest)
    revision = other.put("same", "new").revision
    assert waiting.result(TIMEOUT) == (b"new", revision)


@pytest.mark.slow
def test_watch_recovers_when_a_member_has_trimmed_its_history(connect, tmp_path):
    with Group(tmp_path, [{"name": "acme", "quota": {"storage": "2Mi"}}]) as group:
        client = connect(group.endpoint(), group.token()).repeating(TIMEOUT)
        since = client.put("port", "old").revision
        watch = client.watch("port")
        assert seen(watch) == (b"old", since)

        client.put("port", "no longer in the history")
        latest = client.put("port", "new").revision

        def overflow_history():
            client.put("filler", bytes(1_000_000))
            return group.request("GET", f"changes?since={since}&timeout=0s&key=port").status_code == 410

        wait_for("410", overflow_history)
        assert seen(watch) == (b"new", latest)


@pytest.mark.parametrize("stream", STREAMS)
@pytest.mark.parametrize("closed", ["stream", "client"])
def test_close_ends_a_blocked_read_and_its_connection(connect, stream, closed):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(TIMEOUT)
        client = connect(f"http://127.0.0.1:{server.getsockname()[1]}/api/v1/tenants/acme", "token")
        followed = STREAMS[stream](client, give_up_after=None)
        reading = in_thread(lambda: list(followed))
        with server.accept()[0] as connection:
            assert connection.recv(1)
            start = time.monotonic()
            (followed if closed == "stream" else client).close()
            assert reading.result(TIMEOUT) == []
            print(f"the {stream} ended after {time.monotonic() - start:.3f} s")

            if stream == "feed":
                # Shorter than the stream's own timeout, which would also close the connection.
                connection.settimeout(4)
                while connection.recv(4096):
                    pass


def test_close_ends_a_watch_on_the_callers_http_client(member, other, proxy):
    with Client(proxy.endpoint("acme"), member.tokens["acme"], http=httpx.Client()) as client, client.watch("port") as watch:
        reading = in_thread(lambda: [state.value for state in watch])
        wait_for("the stream", proxy.feeds)
    assert reading.result(TIMEOUT) == [None]


def test_cancelled_watch_continues_without_a_gap(member, other, proxy):
    async def main():
        async with AsyncClient(proxy.endpoint("acme"), member.tokens["acme"]) as client:
            watch = client.watch("port")
            await anext(watch)
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.to_thread(wait_for, "the stream", proxy.feeds)
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting

            other.put("port", "1")
            other.put("port", "2")
            assert [(await anext(watch)).value for _ in range(2)] == [b"1", b"2"]
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())


def test_waiting_feeds_leave_connections_for_other_calls(member, other, proxy):
    async def main():
        async with AsyncClient(proxy.endpoint("acme"), member.tokens["acme"]) as client:
            # One more than the pool has connections.
            feeds = [asyncio.ensure_future(anext(client.changes(since=1), None)) for _ in range(101)]
            await asyncio.to_thread(wait_for, "the streams", lambda: len(proxy.feeds()) >= len(feeds), 30)
            assert await client.get("port") is None
        assert await asyncio.gather(*feeds) == [None] * len(feeds)

    proxy.rule = lambda request, forward: proxy.hang() if is_feed(request) else forward()
    asyncio.run(main())


@pytest.fixture
def refusing_endpoint():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}/api/v1/tenants/acme"


@pytest.mark.parametrize("stream", STREAMS)
def test_unreachable_server_is_reported_after_the_limit(connect, refusing_endpoint, stream):
    followed = STREAMS[stream](connect(refusing_endpoint, "token"), give_up_after=0.3)
    start = time.monotonic()
    with pytest.raises(Unreachable):
        seen(followed)
    assert time.monotonic() - start >= 0.3


def test_hanging_server_is_reported(proxy, proxied):
    proxy.rule = proxy.hang
    with pytest.raises(Unreachable, match=f"no response within 0.2 s from {proxy.endpoint('acme')}"):
        seen(proxied.watch("port", give_up_after=0.2))


def test_feed_without_a_limit_warns_and_keeps_retrying(other, proxy, proxied, monkeypatch, caplog):
    monkeypatch.setattr(retries, "GIVE_UP_AFTER", 0.1)
    revision = other.put("port", "80").revision
    proxy.rule = lambda request, forward: forward() if "still retrying" in caplog.text else None
    assert in_thread(lambda: next(proxied.changes(since=revision - 1))).result(TIMEOUT).revision == revision


def test_bad_arguments_and_refusals_are_raised_at_once(member, connect):
    client = connect(member.endpoint("acme"), "revoked")
    with pytest.raises(ValueError, match="leave `prefix` out"):
        client.changes(key="a", prefix="a")
    with pytest.raises(ValueError, match="give_up_after=0"):
        client.watch("a", give_up_after=0)
    with pytest.raises(Refused, match="token-invalid"):
        seen(client.watch("a", give_up_after=None))
