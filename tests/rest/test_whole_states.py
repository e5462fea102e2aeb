"""A stream with `initial=true` and a prefix: at each bookmark, its events give a state that the store had."""

import contextlib
import itertools
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

import httpx
import pytest
from harness.group import Group
from harness.programs import TIMEOUT, built, repeatedly, wait_for
from harness.redis_group import RedisGroup, issue
from harness.sizes import scaled
from kvfleet import Client

#: The smallest memory limit, at which a member holds a view for 16 MiB of writes.
SMALL = "--memory-limit=320Mi"


class Copy:
    """Applies the events of a stream in order, without comparing revisions."""

    def __init__(self, lines):
        self.lines, self.items, self.events = lines, {}, []

    def next_state(self) -> dict:
        """Returns the values at the next bookmark. Raises EOFError at the end of the stream."""
        for event in map(json.loads, self.lines):
            self.events.append(event)
            match event["type"]:
                case "put":
                    assert event.get("value_omitted", False) == ("value" not in event["item"]), event
                    self.items[event["key"]] = event["item"]
                case "delete" | "expire" | "evict":
                    self.items.pop(event["key"], None)
                case "bookmark":
                    assert event["whole"]
                    return {key: item["value"] for key, item in self.items.items()}
        raise EOFError(self.events[-1:])

    def states_until(self, is_last) -> list[dict]:
        deadline, states = time.monotonic() + TIMEOUT, [self.next_state()]
        while not is_last(states[-1]):
            assert time.monotonic() < deadline, self.events[-5:]
            states.append(self.next_state())
        return states

    def changes(self) -> list[tuple]:
        return [(event["type"], event["key"]) for event in self.events if "key" in event and not event.get("initial")]


@contextlib.contextmanager
def following(group, tenant, prefix, member=None, token=None):
    headers = {"Authorization": f"Bearer {token or group.token(tenant)}", "Accept": "application/x-ndjson"}
    url, params = f"{group.endpoint(tenant, member)}/changes", {"prefix": prefix, "initial": "true"}
    # With a small buffer, the member notices soon that the reader has stopped.
    transport = httpx.HTTPTransport(socket_options=[(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)])
    with httpx.Client(transport=transport, timeout=TIMEOUT) as http, http.stream("GET", url, params=params, headers=headers) as response:
        yield Copy(response.raise_for_status().iter_lines())


def batch(group, tenant, operations, **options):
    return group.request("POST", "batch", tenant, json={"ops": operations}, **options).raise_for_status()


def puts(keys, value, **fields):
    return [{"op": "put", "key": key, "value": value, **fields} for key in keys]


def numbered(prefix, count):
    return [f"{prefix}{number:04}" for number in range(count)]


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    """Writes of the Redis port take one log entry per three keys, and expired records stay until they are overwritten."""
    program = ["env", "KVFLEET_TEST_SLICE_ROWS=3", built("kvnode")]
    with RedisGroup(tmp_path_factory.mktemp("group"), size=1, program=program, flags=[SMALL]) as started:
        started.use_longest_timeout()
        settings = started.admin("GET", "settings").json()["settings"]
        started.admin("PUT", "settings", json=settings | {"sweepIntervalMs": 3_600_000}).raise_for_status()
        yield started


@pytest.fixture
def tenant(group):
    return group.new_tenant()


def test_token_with_a_prefix_gets_only_its_records(group, tenant):
    other, token = group.new_tenant(), issue(group, tenant, "app/", "read").token
    batch(group, tenant.name, puts(["app/a", "secret"], "1"))
    with following(group, tenant.name, "app/", token=token) as copy:
        assert copy.next_state() == {"app/a": "1"}
        batch(group, other.name, puts(["app/a", "app/c"], "foreign", ttl="1s"))
        batch(group, tenant.name, puts(["app/a", "app/b", "secret"], "2", ttl="1s"))
        time.sleep(1.1)
        batch(group, tenant.name, puts(["app/d"], "3"))
        copy.states_until(lambda state: state == {"app/d": "3"})
    assert {event["key"] for event in copy.events if "key" in event} == {"app/a", "app/b", "app/d"}
    with pytest.raises(httpx.HTTPStatusError, match="403"), following(group, tenant.name, "", token=token):
        pass


def test_expired_records_leave_the_state_before_they_are_swept(group, tenant):
    keys = numbered("lease/", 400)
    batch(group, tenant.name, puts(keys, "held", ttl="2s"))
    with following(group, tenant.name, "") as copy:
        copy.next_state()
        takeover = {"if": [{"key": keys[0], "exists": False}], "then": puts(["successor"], "1")}
        wait_for("the expiry", lambda: group.request("POST", "txn", tenant.name, json=takeover).json()["succeeded"])
        states = copy.states_until(lambda state: "successor" in state)
    assert states[-1] == {"successor": "1"}
    assert {len(state) for state in states} <= {0, 1, 400}
    # A program that compares revisions ignores these removals.
    assert len({(event["key"], event["revision"]) for event in copy.events if event.get("initial")}) == 400


@pytest.mark.parametrize("prefix", ["", "a/11"])
def test_range_delete_is_not_split(group, tenant, prefix):
    keys = numbered("a/", 1200)
    for part in itertools.batched(keys, 600, strict=True):
        batch(group, tenant.name, puts(part, "old"))
    with following(group, tenant.name, prefix) as copy:
        before = copy.next_state()
        assert group.request("DELETE", "keys?prefix=a/", tenant.name).status_code == 202
        batch(group, tenant.name, puts(["a/1100"], "new"))
        states = copy.states_until(lambda _: len(copy.changes()) > len(before))
    assert all(state in (before, {}, {"a/1100": "new"}) for state in states)
    assert states[-1] == {"a/1100": "new"}
    assert sorted(copy.changes()) == [*(("delete", key) for key in before), ("put", "a/1100")]


def test_long_redis_write_is_not_split(group, tenant):
    client, keys = tenant.client(), numbered("k", 60)
    client.mset(dict.fromkeys(keys, 0))
    with following(group, tenant.name, "") as copy:
        copy.next_state()
        for number in range(1, 6):
            client.mset(dict.fromkeys(keys, number))
        states = copy.states_until(lambda state: set(state.values()) == {"5"})
    assert [state for state in states if len(set(state.values())) != 1] == []
    assert len(copy.changes()) == 300


def test_values_that_events_lack_arrive_under_continuous_writes(group, tenant):
    large, numbers = "v" * 5000, itertools.count(1)
    batch(group, tenant.name, [*puts(["large"], large), {"op": "push", "key": "list", "values": [large]}, *puts(["count"], "0")])

    def write():
        number = str(next(numbers))
        renewal = {"op": "update", "key": "large", "ttl": "1h"}
        batch(group, tenant.name, [renewal, {"op": "push", "key": "list", "values": [number]}, *puts(["count"], number)])

    with following(group, tenant.name, "") as copy, repeatedly(write):
        states = copy.states_until(lambda _: sum(event["type"] == "bookmark" for event in copy.events) == 20)
    for state in states:
        assert (state["large"], state["list"]) == (large, [large, *map(str, range(1, int(state["count"]) + 1))])
    assert len(copy.changes()) == 3 * (int(states[-1]["count"]) - int(states[0]["count"]))

    polled = group.request("GET", "changes", tenant.name, params={"key": "list", "since": copy.items["list"]["revision"] - 1}).json()
    assert polled["changes"][0]["value_omitted"]


@pytest.mark.parametrize("stall", ["in the records", "in the changes"])
def test_reader_that_outlasts_its_view_gets_a_whole_state(group, stall):
    tenant, other, keys = group.new_tenant(), group.new_tenant(), numbered("k", 40)
    large = "v" * 200_000

    def load():
        for key in keys:
            batch(group, tenant.name, puts([key], large))

    if stall == "in the records":
        load()
    with following(group, tenant.name, "") as copy:
        if stall == "in the changes":
            assert copy.next_state() == {}
            load()
        batch(group, tenant.name, [{"op": "update", "key": key, "ttl": "1h"} for key in keys])
        for _ in range(20):
            group.request("PUT", "keys/filler", other.name, content=bytes(1 << 20)).raise_for_status()
        time.sleep(0.3)
        batch(group, tenant.name, [{"op": "delete", "key": keys[0]}, *puts([keys[-1]], "last")])
        states = copy.states_until(lambda state: state.get(keys[-1]) == "last")
    assert states[-1] == dict.fromkeys(keys[1:], large) | {keys[-1]: "last"}
    if stall == "in the records":
        assert len(states) == 1, "the member has kept the first view"


def test_only_records_precede_the_first_bookmark(group, tenant):
    keys, numbers = numbered("k", 100), itertools.count()

    def write():
        number = next(numbers)
        batch(group, tenant.name, [{"op": "delete", "key": keys[number % 100]}, *puts(keys, f"{number:01000}")])

    write()
    with repeatedly(write, 0.02):
        for _ in range(5):
            with following(group, tenant.name, "") as copy:
                state = copy.next_state()
            assert (list(state), len(set(state.values())), copy.changes()) == (keys, 1, [])


def test_no_state_is_split_while_leaders_are_killed(tmp_path):
    """Batch `n` writes `n` to five keys, and replaces the key `only/n-1` with `only/n`. A mirror and a stream per member read."""
    batches, kills, keys = scaled(300, 10_000), scaled(1, 5), numbered("k", 5)

    def state_after(number):
        return dict.fromkeys([*keys, f"only/{number}"], str(number))

    def write(number):
        operations = [*puts(state_after(number), str(number)), {"op": "delete", "key": f"only/{number - 1}"}]
        members = itertools.cycle(group.members)
        headers = {"Idempotency-Key": f'"batch-{number}"'}
        wait_for("a batch", lambda: batch(group, "acme", operations, member=next(members), headers=headers), retry_on=httpx.HTTPError)

    def check(state):
        number = int(state.get(keys[0], 0))
        assert state == (state_after(number) if number else {})
        return number

    def read_stream(member):
        seen = set()

        def follow():
            with following(group, "acme", "", member) as copy:
                while batches not in seen:
                    seen.add(check(copy.next_state()))
                    copy.events.clear()
            return seen

        return wait_for("the last state", follow, timeout=TIMEOUT + batches / 10, retry_on=(httpx.HTTPError, EOFError))

    def read_mirror(client):
        seen, states = set(), client.mirror()
        while batches not in seen:
            seen.add(check({key: record.value.decode() for key, record in next(states).items()}))
        return seen

    with (
        ThreadPoolExecutor() as pool,
        Group(tmp_path, size=3) as group,
        Client([group.endpoint("acme", member) for member in (group.leader(), *group.followers())], group.token()) as client,
    ):
        readers = [pool.submit(read_mirror, client), *(pool.submit(read_stream, member) for member in group.members)]

        def replace_leader():
            leader = group.leader()
            leader.kill()
            group.resume(leader)

        for part in itertools.batched(range(1, batches + 1), batches // kills, strict=True):
            for number in part:
                if number == part[len(part) // 2]:
                    kill = pool.submit(replace_leader)
                write(number)
            kill.result()
        seen = [reader.result() for reader in readers]
    print("states per reader:", [len(states) for states in seen])
    assert all(len(states) > 10 for states in seen)


def test_bookmarks_stop_on_a_member_without_a_leader(tmp_path):
    with Group(tmp_path, size=3) as group:
        survivor, follower = group.followers()
        with following(group, "acme", "", survivor) as copy:
            assert [copy.next_state(), copy.next_state()] == [{}, {}]
            for member in (group.leader(), follower):
                member.kill()
            with pytest.raises(EOFError, match="no-leader"):
                copy.states_until(lambda _: False)
    # The stream ends after 5 s without a leader, and its bookmarks after 2 s.
    last_bookmark, end = (datetime.fromisoformat(event["time"]) for event in copy.events[-2:])
    assert end - last_bookmark > timedelta(seconds=2.5)
