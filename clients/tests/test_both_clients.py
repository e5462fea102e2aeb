"""`AsyncClient` has the methods of `Client`, and both send conditions and renew their credentials."""

import asyncio
import inspect

import httpx
import pytest
from harness.programs import TIMEOUT

from kvfleet import AsyncClient, AsyncLock, Client, Lock, Refused, Unreachable
from test_session import DELETED, ENDPOINT, pair


@pytest.mark.parametrize(("blocking", "asynchronous"), [(Client, AsyncClient), (Lock, AsyncLock)])
def test_methods_have_the_same_parameters(blocking, asynchronous):
    def methods(cls):
        return {name: list(inspect.signature(one).parameters.values()) for name, one in inspect.getmembers(cls, callable) if name[0] != "_"}

    expected = methods(blocking)
    found = methods(asynchronous)
    assert expected.keys() == found.keys()
    # It also accepts an asynchronous iterable.
    assert [name for name in found if found[name] != expected[name]] in ([], ["import_records"])


WRITES = {
    "put": lambda client, **condition: client.put("text", "b", **condition),
    "update": lambda client, **condition: client.update("text", "b", **condition),
    "delete": lambda client, **condition: client.delete("text", **condition),
    "add": lambda client, **condition: client.add("counter", 1, **condition),
    "push": lambda client, **condition: client.push("list", ["b"], **condition),
    "pop": lambda client, **condition: client.pop("list", **condition),
}


@pytest.mark.parametrize("name", WRITES)
def test_write_is_applied_only_if_its_condition_holds(member, other, connect, name):
    client = connect(member.endpoint("acme"), member.tokens["acme"])
    write = WRITES[name]
    with pytest.raises(Refused, match=r"precondition-failed|key-not-found"):
        write(client, if_exists=True)

    text = other.put("text", "a").revision
    counter = other.add("counter", 1).revision
    listed = other.push("list", ["a"]).revision
    revision = {"add": counter, "push": listed, "pop": listed}.get(name, text)
    before = other.scan().items
    for condition in ({"if_revision": revision - 1}, {"if_revision": 0}, {"if_exists": False}):
        with pytest.raises(Refused, match="precondition-failed"):
            write(client, **condition)
    with pytest.raises(ValueError, match="one of if_revision and if_exists"):
        write(client, if_revision=revision, if_exists=True)
    assert other.scan().items == before

    write(client, if_revision=revision)
    assert other.scan().items != before


def test_put_unless_revision(member, other, connect):
    client = connect(member.endpoint("acme"), member.tokens["acme"])
    with pytest.raises(Refused, match="precondition-failed"):
        client.put("a", "0", unless_revision=0)
    revision = client.put("a", "1", if_exists=False).revision
    with pytest.raises(Refused, match="precondition-failed"):
        client.put("a", "2", unless_revision=revision)
    client.put("a", "3", unless_revision=revision - 1)
    client.put("a", "4", if_exists=True)
    assert [record.value for page in client.pages(limit=1) for record in page.items] == [b"4"]


READS = {
    "get": lambda client: client.get("a"),
    "get_many": lambda client: client.get_many(["a"]),
    "whoami": lambda client: client.whoami(),
    "export": lambda client: next(client.export_records()),
    "watch": lambda client: next(client.watch("a", give_up_after=0.05)),
    "changes": lambda client: next(client.changes(give_up_after=0.05)),
}


def test_only_a_write_without_a_response_has_an_unknown_outcome(other, proxy, proxied):
    def failure(call):
        with pytest.raises(Unreachable) as raised:
            call(proxied.repeating(0))
        return raised.value.outcome, "may have taken effect" in str(raised.value)

    proxy.rule = lambda request, forward: forward() and None
    assert {name: failure(read) for name, read in READS.items()} == dict.fromkeys(READS, ("not-applied", False))
    for write in (lambda client: client.add("a", 1), lambda client: client.revoke_token("absent")):
        assert failure(write) == ("unknown", True)
    assert other.get("a").value == b"1"

    proxy.rule = proxy.hang
    for name in ("watch", "changes"):
        assert failure(READS[name]) == ("not-applied", False)


def test_watch_from_a_secret_follows_a_rotated_token(member, other, connect, tmp_path):
    (tmp_path / "endpoint").write_text(member.endpoint("acme"))
    (tmp_path / "token").write_text("revoked")
    watch = connect(secret=tmp_path).watch("a")
    with pytest.raises(Refused, match="token-invalid"):
        next(watch)

    (tmp_path / "token").write_text(member.tokens["acme"])
    assert next(watch).value is None
    other.put("a", "1")
    assert next(watch).value == b"1"


def test_tasks_share_one_refresh_and_a_cancelled_one_is_repeated():
    tokens = []

    async def main():
        refreshing = asyncio.Event()
        repeated = asyncio.Event()

        async def respond(request):
            tokens.append(request.headers.get("authorization", "").removeprefix("Bearer "))
            await asyncio.sleep(0)
            if len(tokens) == 2:
                refreshing.set()
                await asyncio.sleep(TIMEOUT)
            if len(tokens) == 3:
                repeated.set()
            return {1: pair(1, expires_in=0), 3: pair(2, expires_in=0), 4: pair(3)}.get(len(tokens), DELETED)

        async with await AsyncClient(ENDPOINT, http=httpx.AsyncClient(transport=httpx.MockTransport(respond))).login("ada", "") as client:
            call = asyncio.create_task(client.delete("a"))
            await refreshing.wait()
            call.cancel()
            await asyncio.wait_for(repeated.wait(), TIMEOUT)
            await asyncio.sleep(0.1)
            assert all(await asyncio.gather(*(client.delete(key) for key in "abc")))

    asyncio.run(main())
    assert tokens == ["", "refresh-1", "refresh-1", "refresh-2", *["access-3"] * 3]
