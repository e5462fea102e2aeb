"""A forked child uses both Python clients without disturbing its parent, and errors cross the border of a process."""

import asyncio
import contextlib
import multiprocessing
import pickle
import threading
from concurrent.futures import ProcessPoolExecutor

import httpx
import pytest
from harness.programs import TIMEOUT, wait_for

import kvfleet
from both_clients import OnLoop, in_thread
from kvfleet import Client, Closed, LockLost, Operation, Refused, Unexpected, Unreachable

pytestmark = pytest.mark.filterwarnings("ignore:.*multi-threaded.*fork:DeprecationWarning")
FORK = multiprocessing.get_context("fork")
LONG = 3_600


def in_child(call, *inherited):
    """Returns or raises the result of `call(*inherited)` in a forked child. Asynchronous objects get a new event loop there."""
    receiver, sender = FORK.Pipe(duplex=False)

    def main():
        loop = asyncio.new_event_loop()
        in_thread(loop.run_forever)
        try:
            sender.send(call(*(OnLoop(one.target, loop) if isinstance(one, OnLoop) else one for one in inherited)))
        except Exception as error:  # noqa: BLE001 (the parent raises it)
            sender.send(error)

    child = FORK.Process(target=main)
    child.start()
    try:
        assert receiver.poll(TIMEOUT), "timed out waiting for the child"
        result = receiver.recv()
    finally:
        child.kill()
        child.join()
    if isinstance(result, Exception):
        raise result
    return result


@pytest.fixture
def logged_in(member, connect, proxy):
    """A client behind the proxy, whose session is due for a refresh."""
    with member.admin("team") as admin:
        admin.register_user("ada", "correct horse battery", rules=[kvfleet.Rule.read_write("")])
        client = connect(proxy.endpoint("team")).login("ada", "correct horse battery")
        client._connection.auth._refresh_at = 0
        yield client
        admin.delete_user("ada")


def test_child_has_its_own_connection(other, proxy, proxied):
    def read_and_close(client):
        with client:
            return client.get("child").value

    proxy.keeps_alive = True
    other.batch([Operation.put("parent", "1"), Operation.put("child", "2")])
    assert [proxied.get("parent").value, in_child(read_and_close, proxied), proxied.get("parent").value] == [b"1", b"2", b"1"]
    before, child, after = (request.extensions["peer"] for request in proxy.requests)
    assert before == after != child


def test_child_continues_a_watch_and_leaves_the_stream_of_its_parent(other, proxy, proxied):
    def follow_and_close(client, watch):
        client.put("b", "2")
        value = next(watch).value
        client.close()
        return value

    waiting, idle = proxied.watch("a"), proxied.watch("b")
    assert next(waiting).value is next(idle).value is None
    state = in_thread(lambda: next(waiting))
    wait_for("the stream", proxy.feeds)
    assert in_child(follow_and_close, proxied, idle) == b"2"

    other.put("a", "1")
    assert (state.result(TIMEOUT).value, next(idle).value) == (b"1", b"2")
    assert [feed.url.params["key"] for feed in proxy.feeds()] == ["a", "b", "b"]


def test_child_follows_a_mirror_itself(other, proxy, proxied):
    def follow_and_close(client, mirror):
        client.put("a", "1")
        keys = list(next(mirror))
        client.close()
        return keys

    with proxied.mirror() as mirror:
        assert not next(mirror)
        assert in_child(follow_and_close, proxied, mirror) == ["a"]
        other.put("b", "2")
        wait_for("the parent's state", lambda: list(mirror.state) == ["a", "b"])
    assert len(proxy.feeds()) == 2


def test_child_has_its_own_idempotency_keys(other, proxied):
    assert [proxied.add("n", 1).value, in_child(lambda client: client.add("n", 1).value, proxied), proxied.add("n", 1).value] == [1, 2, 3]


def test_child_requests_the_rest_of_an_export_itself(other, proxy, proxied):
    # The response takes several reads from the socket.
    keys = [f"{number:02}" for number in range(20)]
    other.batch([Operation.put(key, "x" * 10_000) for key in keys])
    export = proxied.export_records()
    next(export)
    assert in_child(lambda export: [record.key for record in export], export) == keys[1:]
    assert [request.url.params.get("start_after") for request in proxy.requests] == [None, keys[0]]
    assert [record.key for record in export] == keys[1:]


def test_child_neither_holds_nor_releases_the_lock_of_its_parent(other, proxied):
    def leave_block(lock):
        message = None
        try:
            lock.__exit__(None, None, None)
        except LockLost as error:
            message = str(error)
        return lock.held, lock.lost.is_set(), message

    with proxied.lock("leader", ttl=LONG) as lock:
        assert in_child(leave_block, lock) == (False, True, "lost the lock 'leader': it belongs to the parent process")
        assert other.get("leader") and lock.held


def test_copies_of_a_lock_that_was_not_acquired_have_different_ids(other, proxied):
    lock = proxied.lock("leader", ttl=LONG)
    assert in_child(lambda lock: lock.acquire() and lock.held, lock)
    first = other.get("leader").value
    other.delete("leader")
    with lock:
        assert other.get("leader").value != first


def test_only_the_parent_refreshes_a_session(proxy, logged_in):
    def refreshes():
        return [request for request in proxy.requests if request.url.path.endswith("/auth/refresh")]

    assert in_child(lambda client: client.caller().subject, logged_in) == "user:ada"
    assert not refreshes()
    logged_in.caller()
    assert len(refreshes()) == 1


def test_child_needs_no_mutex_that_another_thread_held_at_the_fork(other, logged_in):
    def use(client, lock):
        lock.release()
        with client, client.lock("child") as own:
            return own.held and not client.lock("child").try_acquire() and lock.lost.is_set()

    def hold(mutexes):
        with contextlib.ExitStack() as held:
            for mutex in mutexes:
                held.enter_context(mutex)
            holding.set()
            finished.wait(TIMEOUT)

    holding, finished = threading.Event(), threading.Event()
    with other.lock("parent", ttl=LONG) as lock:
        connection = logged_in._connection
        mutexes = [connection.auth._claiming, lock.lost._cond, connection.waiters._mutex.get()]
        in_thread(lambda: hold(mutexes))
        try:
            assert holding.wait(TIMEOUT) and in_child(use, logged_in, lock)
        finally:
            finished.set()


def test_child_refuses_the_http_client_of_the_caller(member):
    with Client(member.endpoint("acme"), member.tokens["acme"], http=httpx.Client()) as client:
        client.usage()
        with pytest.raises(RuntimeError, match="`http` belongs to the parent"):
            in_child(client.usage)
        in_child(client.close)


def create(endpoint, token):
    with Client(endpoint, token) as client:
        client.create("taken", "2")


def test_process_pool_reports_a_refusal(member, other):
    revision = other.put("taken", "1").revision
    with ProcessPoolExecutor(1, FORK) as pool:
        error = pool.submit(create, member.endpoint("acme"), member.tokens["acme"]).exception(TIMEOUT)
    assert isinstance(error, Refused) and (error.code, error.current_revision) == ("key-exists", revision)


def test_every_error_survives_pickling():
    errors = [
        kvfleet.Error("why"),
        Refused({"code": "no-leader", "status": 503, "detail": "why", "outcome": "unknown"}),
        Unexpected(502, "a proxy"),
        Unreachable("slow"),
        LockLost("why"),
        Closed("why"),
    ]
    exported = {one for one in vars(kvfleet).values() if isinstance(one, type) and issubclass(one, BaseException)}
    assert {type(error) for error in errors} == exported
    for error in errors:
        error.add_note("a note")
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))
