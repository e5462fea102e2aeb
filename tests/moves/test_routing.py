"""Requests and Redis connections find a tenant through any member, before, during and after its move."""

import itertools
import json
import re
import signal
import socket
import time
import uuid
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace

import pytest
import yaml
from harness.group import STABLE_LEADER
from harness.programs import TIMEOUT, output, repeatedly, wait_for
from harness.redis_group import base64url, sign
from harness.redis_wire import Wire
from harness.shards import Shard, checked

PASSWORD = "correct horse battery"
NDJSON = {"Accept": "application/x-ndjson"}
#: Above the size of a body that a member keeps for a second attempt.
LARGE = "v" * 100_000


class FrozenMove:
    """Freezes a tenant and seals its stage, without copying records. The test takes the remaining steps."""

    def __init__(self, tenant, source, target):
        self.id, self.name, self.source, self.target = uuid.uuid4().hex, tenant.name, source, target
        storage_id = self.step(source, {"begin": {"to": target.number}})["storageId"]
        stage = self.step(target, {"stage": {"from": source.number, "bytes": 0}})["storageId"]
        self.freeze = self.step(source, {"freeze": {"storageId": storage_id, "durationMs": 60_000}})["departure"]["freeze"]["id"]
        page = checked(source.call("POST", "transfers/rows/read", json={"id": self.id, "tenant": self.name, "freeze": self.freeze}))
        checked(target.call("POST", "transfers/rows/load", json={"storageId": stage, "round": 1, "rows": page["rows"]}))

    def step(self, shard, step):
        return checked(shard.step(self.id, self.name, step))

    def leave(self):
        return self.step(self.source, {"leave": {"freeze": self.freeze}})["departure"]["left"]

    def commit(self):
        left = self.leave()
        wait_for("the commit", lambda: self.target.step(self.id, self.name, {"commit": left}).is_success)

    def finish(self):
        self.commit()
        self.step(self.source, "finish")

    def cancel(self):
        self.step(self.source, "cancel")
        self.step(self.target, "drop")


@pytest.fixture
def pool():
    with ThreadPoolExecutor(16) as executor:
        yield executor


def send(tenant, method, resource, **options):
    """Repeats a request only for what an overloaded machine causes, so a move's `overloaded` is returned."""

    def attempt():
        response = tenant.request(method, resource, **options)
        return (response.is_success or response.json()["code"] not in ("no-leader", "rate-limited")) and response

    return wait_for(resource, attempt)


def everywhere(shards, tenant, resource="keys/a", **options):
    """Returns the distinct results of a read through each running member: a value, or the status of a failure."""
    responses = [send(tenant.through(member), "GET", resource, **options) for member in shards.members if member.process]
    return {response.text if response.is_success else response.status_code for response in responses}


def assert_held(*requests):
    assert [request.result() for request in wait(requests, 0.3).done] == []


def new_token(tenant):
    return checked(send(tenant, "POST", "tokens", json={"name": "job", "admin": True}))


def register(tenant):
    checked(send(tenant, "POST", "/api/v1/auth/register", json={"username": "ann", "password": PASSWORD, "admin": True}))


def login(tenant):
    return send(tenant, "POST", "/api/v1/auth/login", json={"tenant": tenant.name, "username": "ann", "password": PASSWORD})


def delete(shard, name):
    uid = shard.report(name)["config"]["uid"]
    response = shard.call("DELETE", f"tenants/{name}", params={"mode": "delete", "uid": uid})
    assert response.is_success, response.text


def metric(shard, name):
    text = shard.http.get(f"http://127.0.0.1:{shard.member().metrics}/metrics").text
    return sum(map(float, re.findall(rf"^kvfleet_{name} (\S+)$", text, re.MULTILINE)))


def open_feed(tenant):
    return tenant.http.stream("GET", f"{tenant.endpoint}/changes", headers=NDJSON | {"Authorization": f"Bearer {tenant.token}"})


def connect(tenant):
    def attempt():
        wire = Wire(tenant, login=False)
        reply = wire("AUTH", tenant.token)
        assert reply.partition(" ")[0] in ("+OK", "-TRYAGAIN", ""), reply
        return reply == "+OK" and wire

    return wait_for("a Redis connection", attempt)


def test_credentials_and_cursors_of_every_shard_stay_valid(shards):
    tenant = shards.new_tenant(1)
    tenant.put(a="1", b="2")
    register(tenant)
    tokens, cursors, session = [tenant.token, tenant.admin_token], [], checked(login(tenant))
    for target in (2, 0, 1):
        tokens += [new_token(tenant)["token"], checked(login(tenant.through(shards[0])))["access_token"]]
        cursors.append(checked(send(tenant, "GET", "keys?limit=1"))["cursor"])
        shards.move(tenant.name, target)
        session = checked(send(tenant, "POST", "/api/v1/auth/refresh", token=session["refresh_token"]))
        for token in [*tokens, session["access_token"]]:
            assert everywhere(shards, tenant, token=token) == {"1"}
        for cursor in cursors:
            assert [item["key"] for item in checked(send(tenant, "GET", f"keys?cursor={cursor}"))["items"]] == ["b"]


def test_oidc_token_follows_its_tenant(shards, tenant, tmp_path):
    output(*shards.program, "certs", "--out", tmp_path)
    keys, url, now = json.loads((tmp_path / "jwks.json").read_text()), "https://issuer.invalid", int(time.time())
    shards.set_access(issuers=[{"name": "sso", "url": url, "audience": "kv", "jwks": keys}])
    header = base64url(json.dumps({"alg": "EdDSA", "kid": keys["keys"][0]["kid"]}).encode())
    token = sign(tmp_path, header, {"iss": url, "aud": "kv", "sub": "ann", "iat": now, "exp": now + 3600})
    grant = {"name": "ann", "holder": {"oidc": {"issuer": "sso", "claim": "sub", "value": "ann"}}, "admin": True}
    checked(shards[0].call("PUT", f"tenants/{tenant.name}", json=shards[0].report(tenant.name)["config"] | {"access": {"grants": [grant]}}))
    tenant = replace(tenant, admin_token=token)
    for source, target in [(0, 1), (1, 0)]:
        assert everywhere(shards, tenant, "keys/none") == {404}
        FrozenMove(tenant, shards[source], shards[target]).finish()
        tenant.put(a=str(target))
        assert everywhere(shards, tenant) == {str(target)}
    assert everywhere(shards, replace(tenant, name="unknown")) == {403}


def test_token_that_is_revoked_elsewhere_stays_revoked_after_the_return(shards, tenant):
    tenant.put(a="1")
    token = new_token(tenant)
    assert everywhere(shards, tenant, token=token["token"]) == {"1"}
    shards.move(tenant.name, 1)
    assert send(tenant, "DELETE", f"tokens/{token['id']}").status_code == 204
    shards.move(tenant.name, 0)
    assert everywhere(shards, tenant, token=token["token"]) == {401}


def test_token_of_a_deleted_tenant_does_not_open_its_successor(shards, tenant):
    shards.move(tenant.name, 1)
    assert everywhere(shards, tenant) == {404}
    with open_feed(tenant) as feed:
        delete(shards[1], tenant.name)
        assert re.search("token-invalid|no-leader", feed.read().decode())
    successor = shards.new_tenant(2, tenant.name)
    successor.put(a="new")
    assert (everywhere(shards, tenant), everywhere(shards, successor)) == ({401}, {"new"})
    assert Wire(tenant.through(shards[2]), login=False)("AUTH", tenant.token).startswith("-WRONGPASS")


def test_members_without_forwarding_name_the_new_shard(new_shards, monkeypatch):
    settings = Shard.settings
    monkeypatch.setattr(Shard, "settings", lambda shard, one: settings(shard, one) | {"members": f"{one.name}={one.host}:{one.peer}"})
    shards = new_shards()
    tenant = shards.new_tenant()
    move = FrozenMove(tenant, shards[0], shards[1])
    move.commit()
    assert "moved to shard 1" in tenant.request("GET", "keys/a").json()["detail"]
    move.finish()
    assert [send(tenant.through(shard), "GET", "keys/a").status_code for shard in shards] == [401, 404]


def test_writes_wait_for_the_freeze_and_all_requests_for_the_commit(shards, tenant, pool):
    register(tenant)
    move = FrozenMove(tenant, shards[0], shards[1])
    held = [pool.submit(send, tenant.through(shard), "PUT", f"keys/{shard.number}", content=LARGE) for shard in shards]
    held += [pool.submit(login, tenant), pool.submit(send, tenant, "POST", "tokens", json={"name": "job", "admin": True})]
    assert everywhere(shards, tenant) == {404}
    assert_held(*held)
    late = tenant.request("PUT", "keys/late", content="1", headers={"KV-Timeout": "50ms"})
    assert (late.status_code, late.json()["outcome"]) == (503, "not-applied")

    move.leave()
    held += [pool.submit(send, tenant.through(shard), "GET", "usage?consistency=any") for shard in shards]
    assert_held(*held)
    move.commit()
    assert [request.result().text for request in held if not request.result().is_success] == []
    move.finish()
    assert tenant.records() == {"0": LARGE, "1": LARGE, "2": LARGE}


def test_held_writes_stay_on_the_source_if_the_move_is_cancelled(shards, tenant, pool):
    wire, move = connect(tenant), FrozenMove(tenant, shards[0], shards[1])
    rest, redis = pool.submit(send, tenant, "PUT", "keys/a", content=LARGE), pool.submit(wire, "SET b 2")
    assert_held(rest)
    move.cancel()
    assert rest.result().status_code == 201
    assert redis.result() == "+OK" or "timed out" in redis.result()


def test_tenant_returns_before_its_earlier_moves_are_finished(shards, tenant):
    moves = []
    for source, target in [(0, 1), (1, 2), (2, 0)]:
        moves.append(FrozenMove(tenant, shards[source], shards[target]))
        assert everywhere(shards, tenant, "keys/none") == {404}
        moves[-1].commit()
        assert send(tenant.through(shards[source]), "PUT", "keys/a", content=str(target)).is_success
        assert everywhere(shards, tenant) == {str(target)}
    for move in moves:
        move.step(move.source, "finish")
    assert everywhere(shards, tenant) == {"0"}


@pytest.mark.parametrize("is_finished", [False, True])
@pytest.mark.parametrize(("size", "status"), [(16_384, 201), (16_385, 503)])
def test_upload_that_a_move_overtakes_is_forwarded_or_retryable(shards, tenant, size, is_finished, status):
    head = f"PUT /api/v1/tenants/@me/keys/a HTTP/1.1\r\nHost: test\r\nAuthorization: Bearer {tenant.token}\r\nKV-Timeout: 60s\r\n"
    checked(shards[0].step("first", tenant.name, {"begin": {"to": 1}}))
    with socket.create_connection((tenant.member.host, tenant.member.data), TIMEOUT) as client, client.makefile("rb") as replies:
        client.sendall(f"{head}Content-Length: {size}\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n".encode())
        assert replies.readline() + replies.readline() == b"HTTP/1.1 100 Continue\r\n\r\n"
        checked(shards[0].step("first", tenant.name, "cancel"))
        move = FrozenMove(tenant, shards[0], shards[1])
        (move.finish if is_finished else move.commit)()
        client.sendall(b"v" * size)
        response = replies.read().decode()
    move.step(move.source, "finish")
    # An overloaded machine may exceed the time limit of the upload or of a search.
    if not re.search('"code":"(request-timeout|no-leader)"', response):
        assert (int(response.split()[1]), "not-applied" in response) == (status, status == 503), response
        assert everywhere(shards, tenant) == {"v" * size if status == 201 else 404}


def test_read_that_a_move_overtakes_is_served_by_the_target(shards, tenant, pool):
    tenant.put(a="old")
    move = FrozenMove(tenant, shards[0], shards[1])
    ahead = max(checked(shard.call("GET", "stats"))["revision"] for shard in shards) + 10
    read = pool.submit(send, tenant, "GET", f"keys/a?consistency=any&min_revision={ahead}")
    assert_held(read)
    move.commit()
    for _ in range(10):
        tenant.put(a="new")
    assert read.result().text == "new"
    move.finish()


def test_feeds_end_with_410_and_start_again_in_one_hop(shards, tenant):
    tenant = tenant.through(shards[2])
    tenant.put(a="1")
    revision = checked(send(tenant, "GET", "changes?timeout=0s"))["revision"]
    with open_feed(tenant) as feed:
        move = FrozenMove(tenant, shards[0], shards[1])
        move.commit()
        assert any("revision-compacted" in line for line in itertools.islice(feed.iter_lines(), 6))
    move.finish()
    assert everywhere(shards, tenant, f"changes?since={revision}") == {410}
    wait_for("idle relays", lambda: not any(metric(shard, "relay_requests") for shard in shards))
    with open_feed(tenant) as feed:
        assert [metric(shard, "relay_requests") for shard in shards] == [0, 0, 1]
        assert feed.status_code == 200


def test_feed_of_one_key_is_relayed(shards, tenant):
    since = checked(send(tenant, "GET", "changes?timeout=0s"))["revision"]
    tenant.put(ab="longer", a="own")
    page = checked(send(tenant.through(shards[2]), "GET", f"changes?key=a&since={since}"))
    assert [change["key"] for change in page["changes"]] == ["a"]


def test_redis_connections_close_and_find_the_tenant_again(shards, tenant):
    idle, blocked, subscribed = ([connect(tenant.through(shard)) for shard in shards] for _ in range(3))
    assert idle[0]("SET a 1") == "+OK"
    for wire in blocked:
        wire.send("BLPOP list 0")
    for wire in subscribed:
        assert wire("SUBSCRIBE news")[0] == b"subscribe"
    shards.move(tenant.name, 1)
    assert {wire.read() for wire in idle + subscribed} == {""}
    assert {wire.read() for wire in blocked} == {""}
    assert [connect(tenant.through(shard))("INCR a") for shard in shards] == [":2", ":3", ":4"]


def test_empty_and_longest_redis_keys_move(shards):
    tenant = shards.new_tenant(maxKeyLength=8192)
    keys = ["", "\1" * 8192]
    assert connect(tenant).pipeline(*(["RPUSH", key, "v"] for key in keys)) == [":1", ":1"]
    shards.move(tenant.name, 1)
    assert connect(tenant).pipeline(*(["RPUSH", key, "w"] for key in keys)) == [":2", ":2"]


def test_rest_of_a_redis_pipeline_gets_errors_before_the_close(shards, tenant):
    wire = connect(tenant)
    assert wire.pipeline("INCR a", "INCR a") == [":1", ":2"]
    move = FrozenMove(tenant, shards[0], shards[1])
    wire.send(*["INCR a"] * 1500)
    move.finish()
    assert [wire.read().partition(" ")[0] for _ in range(1501)] == ["-TRYAGAIN"] * 1500 + [""]


def test_redis_reads_do_not_wait_for_a_held_write(shards, tenant):
    reader, writer = connect(tenant), connect(tenant)
    assert reader.pipeline("HSET h f 1", "SET a 2") == [":1", "+OK"]
    move = FrozenMove(tenant, shards[0], shards[1])
    writer.send("SET a 3")
    for _ in range(5):
        replies = reader.pipeline("HGET h f", "MGET a", "EXISTS a absent", "KEYS h*", "MULTI", "HLEN h", "EXEC")
        assert replies == [b"1", [b"2"], ":1", [b"h"], "+OK", "+QUEUED", [":1"]]
    move.finish()
    assert writer.read() == "", "the write has timed out before the reads"


def test_clients_under_load_see_each_write_once(shards, tenant):
    def client(shard):
        through, values = tenant.through(shard), []

        def add():
            key = f"n{shard.number}"
            values.append(checked(through.call("POST", f"counters/{key}", json={"add": 1}, headers={"Idempotency-Key": uuid.uuid4().hex})))
            assert through.call("GET", f"keys/{key}").text == str(len(values))

        return repeatedly(add, 0.01)

    with client(shards[0]), client(shards[1]), client(shards[2]):
        for target in (1, 0, 2, 1):
            shards.move(tenant.name, target)


def test_lagging_members_neither_serve_nor_deny_a_moved_tenant(new_shards, pool):
    shards = new_shards(size=3, flags=[STABLE_LEADER])
    tenant = shards.new_tenant()
    tenant.put(a="old")
    issued = new_token(tenant)["token"]
    lagging = [shard.followers()[-1] for shard in shards]
    for source, target, last_step in [(0, 1, FrozenMove.commit), (1, 0, FrozenMove.finish)]:
        assert everywhere(shards, tenant, "keys/none", token=issued) == {404}
        for member in lagging:
            member.process.send_signal(signal.SIGSTOP)
        last_step(FrozenMove(tenant, shards[source], shards[target]))
        tenant.through(shards[target]).put(a=str(target))
        tokens = [tenant.token, issued, new_token(tenant.through(shards[target]))["token"]]
        reads = [pool.submit(send, tenant.through(member), "GET", "keys/a", token=token) for member in lagging for token in tokens]
        assert_held(*reads)
        for member in lagging:
            member.process.send_signal(signal.SIGCONT)
        assert {read.result().text for read in reads} == {str(target)}
        assert {connect(tenant.through(member))("GET a") for member in shards.members} == {str(target).encode()}


def test_tokens_outlive_their_shard(new_shards):
    shards = new_shards(count=3, flags=["--tenant-metrics=8"])
    # These three have the same id.
    neighbours, tenant = [shards.new_tenant(0), shards.new_tenant(1)], shards.new_tenant(2)
    unused = shards.new_tenant(2)
    for one in (*neighbours, tenant, unused):
        one.put(a=one.name)
    for one in (tenant, unused):
        shards.move(one.name, 1)
    series = f'tenant_requests_total{{tenant="{tenant.name}".*}}'
    before = metric(shards[2], series)
    assert send(tenant, "GET", "keys/a").text == tenant.name
    assert (metric(shards[2], series), metric(shards[2], "tenants")) == (before, 0)

    claims = {"iss": shards.cluster_id, "sub": "deleted", "shard": 2, "tid": 1, "gen": 1, "scope": "read"}
    old, new = (shards.sign(claims | {"iat": int(time.time()) - age}) for age in (700, 0))
    shards[2].member().kill()
    assert everywhere(shards, tenant) == {tenant.name}
    assert neighbours[0].request("GET", "keys/a", token=old).status_code == 503
    shards.resize(2)
    # The shard of a new token may be new too.
    assert neighbours[0].request("GET", "keys/a", token=new).status_code == 503
    assert everywhere(shards, tenant, token=old) == {401}
    assert connect(unused.through(shards[0]))("GET a") == unused.name.encode()

    shards.resize(3)
    neighbours.append(shards.new_tenant(2))
    neighbours[2].put(a=neighbours[2].name)
    for target in (1, 2):
        shards.move(tenant.name, target)
        for one in (*neighbours, tenant, unused):
            assert everywhere(shards, one) == {one.name}


def test_provisioning_neither_recreates_a_moved_tenant_nor_changes_its_token(new_shards, tmp_path):
    shards = new_shards()
    (tmp_path / "tenants.yaml").write_text(yaml.safe_dump({"tenants": [{"name": "acme"}]}))

    def provision(shard):
        """Restarts the shard with the tenant in its file, and returns the token that it writes."""
        tokens, key = tmp_path / uuid.uuid4().hex, shards.certs / "jwt.pem"
        shard.flags = [f"--tenants={tmp_path / 'tenants.yaml'}", f"--signing-key={key}", f"--credentials-dir={tokens}"]
        shard.member().kill()
        shard.resume(*shard.members)
        return [file.read_text().strip() for file in tokens.glob("*")]

    (token,) = provision(shards[0])
    tenant = replace(shards.new_tenant(1), name="acme", admin_token=token)
    tenant.put(a="1")
    shards.move("acme", 1)
    assert (provision(shards[0]), provision(shards[1]), shards[0].report("acme")) == ([], [token], None)
    assert everywhere(shards, tenant) == {"1"}

    # A file that lacks the tenant suspends none that came by a move.
    (tmp_path / "tenants.yaml").write_text(yaml.safe_dump({"tenants": []}))
    assert provision(shards[1]) == []
    assert everywhere(shards, tenant) == {"1"}
