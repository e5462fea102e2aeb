"""Tokens, rules and TLS apply to the Redis port as they do to REST."""

import base64
import json
import time
from dataclasses import replace

import redis
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from harness.programs import wait_for
from harness.redis_group import RedisGroup, base64url, issue
from harness.redis_wire import Wire, kinds


def test_only_a_token_of_the_tenant_opens_a_connection(tenant, new_tenant):
    wire, other = Wire(tenant, login=False), new_tenant()
    forged = tenant.token.rpartition(".")[0] + "." + other.token.rpartition(".")[2]
    refused = ["GET a", "HELLO 3", "AUTH secret", f"AUTH {forged}", f"AUTH {other.name} {tenant.token}", ["AUTH", b"\xff\0"], "SET a 1"]
    assert kinds(wire.pipeline(*refused)) == ["-NOAUTH"] * 2 + ["-WRONGPASS"] * 4 + ["-NOAUTH"]
    assert wire.pipeline(["AUTH", tenant.name, f"\ufeff{tenant.token}\r\n"], "SET a 1") == ["+OK", "+OK"]
    assert kinds(wire.pipeline(f"AUTH {other.token}", "GET a", "RESET", "GET a")) == ["-WRONGPASS", b"1", "+RESET", "-NOAUTH"]


def test_tenants_share_no_keys_channels_scripts_or_cursors(tenant, new_tenant, other_shard):
    mine, listener, theirs = Wire(tenant), Wire(tenant), Wire(new_tenant().through(other_shard))
    assert listener("PSUBSCRIBE *") == [b"psubscribe", b"*", ":1"]
    _, sha, (cursor, _) = map(mine, ["MSET a 1 b 2", ["SCRIPT", "LOAD", "return 1"], "SCAN 0 COUNT 1"])
    replies = theirs.pipeline("GET a", "KEYS *", "PUBLISH c m", ["EVALSHA", sha, 0], ["SCAN", cursor], "FLUSHALL")
    assert kinds(replies) == ["$-1", [], ":0", "-NOSCRIPT", "-ERR", "+OK"]
    assert Wire(tenant.through(other_shard)).pipeline(["SCAN", cursor], ["EVALSHA", sha, 0]) == [[b"0", [b"b"]], ":1"]


def test_rules_cover_every_way_to_a_key(group, tenant):
    owner, wire = Wire(tenant), Wire(issue(group, tenant, "in:", "read", "write"))
    assert owner.pipeline("MSET in:a 1 out 2", "RPUSH in:list x") == ["+OK", ":1"]
    denied = ["GET out", "MGET in:a out", "MSET in:a 9 out 9", "DEL in:a out", "RENAME in:a out", "RENAME out in:a", "TTL out", "KEYS *"]
    denied += ["SCAN 0 MATCH in?*", "DBSIZE", "FLUSHDB", "FLUSHALL", "RPOPLPUSH in:list to", "BLPOP out 1", "SUNION in:b out"]
    denied += ["PUBLISH out m", "SUBSCRIBE in:c out", "PSUBSCRIBE in*", "SCRIPT FLUSH", "DEL " + "in:a " * 1500 + "out"]
    denied += ["COPY out in:b", "COPY in:a out", "COPY in:a in:a DB 1", "MOVE in:a 1", "RANDOMKEY", "LMPOP 2 in:b out LEFT"]
    denied += ["SORT in:list BY o*", "SORT in:list ALPHA GET o*", "SORT in:list ALPHA STORE out", "ZRANGESTORE in:a out 0 -1"]
    denied += ["SUNIONSTORE in:a out", "SUNIONSTORE out in:b", "ZUNIONSTORE in:a 1 out", "ZINTERCARD 2 in:b out"]
    denied += [["EVAL", "redis.call('set', 'in:a', 9) return redis.pcall('get', 'out')", 0]]
    assert kinds(map(wire, denied)) == kinds(wire.pipeline(*denied)) == ["-NOPERM"] * len(denied)
    for command in ("GET out", "FLUSHDB"):
        assert kinds(wire.pipeline("MULTI", "SET in:a 9", command, "EXEC", "GET in:a"))[3:] == ["-NOPERM", b"1"]
    assert kinds(wire.pipeline("WATCH out", "MULTI", "SET in:a 9", "EXEC")) == ["-NOPERM", "+OK", "+QUEUED", "*-1"]
    assert kinds(wire.pipeline("KEYS in:*", "SELECT 1", "SET in:a 9")) == [[b"in:a", b"in:list"], "+OK", "-NOPERM"]
    assert owner.pipeline("MGET in:a out", "DBSIZE") == [[b"1", b"2"], ":3"]


def test_scopes_and_access_modes(group, tenant):
    own = json.loads(base64.urlsafe_b64decode(tenant.token.split(".")[1] + "=="))
    commands = ["SET a 1", "GET a", "SET a 2 GET", "INCR a", "GETDEL a"]
    for writer in (issue(group, tenant, "", "write"), replace(tenant, token=group.sign(own | {"scope": "write"}))):
        assert kinds(Wire(writer).pipeline(*commands)) == ["+OK"] + ["-NOPERM"] * 4
    wire, only_reads = Wire(tenant), ["-NOPERM", b"1"] + ["-NOPERM"] * 3
    assert kinds(Wire(issue(group, tenant, "", "read")).pipeline(*commands)) == only_reads
    for access, expected in {"ReadOnly": only_reads, "Suspended": ["-NOPERM"] * 5}.items():
        group.set_limits(tenant.name, access=access)
        assert kinds(wire.pipeline(*commands)) == expected
    assert kinds(wire.pipeline("MULTI", "SET a 3")) == ["-NOPERM", ""]


def test_own_token_with_only_the_write_scope_reads_nothing_over_rest(group, tenant):
    own = json.loads(base64.urlsafe_b64decode(tenant.token.split(".")[1] + "=="))
    writer = {"Authorization": f"Bearer {group.sign(own | {'scope': 'write'})}"}
    for method, resource, body, status in [
        ("POST", "lists/jobs", {"op": "push", "values": ["a"]}, 201),
        ("POST", "lists/jobs", {"op": "pop"}, 403),
        ("POST", "counters/n", {"add": 1}, 403),
        ("PATCH", "keys/jobs?ttl=1h", None, 403),
    ]:
        assert group.request(method, resource, tenant.name, headers=writer, json=body).status_code == status, (resource, body)


def test_storing_a_result_needs_to_read_the_source_and_to_write_the_destination(group, tenant):
    Wire(tenant).pipeline("SADD set 1", "ZADD scores 1 a")
    stores = ["COPY set to", "SORT set STORE to", "SDIFFSTORE to set", "ZINTERSTORE to 1 set", "ZRANGESTORE to scores 0 -1"]
    for scope, sorted_reply in [("read", [b"1"]), ("write", "-NOPERM")]:
        assert kinds(Wire(issue(group, tenant, "", scope)).pipeline("SORT set", *stores)) == [sorted_reply] + ["-NOPERM"] * 5


def test_revocation_reaches_open_connections(group, tenant):
    limited, owner = issue(group, tenant, "", "read", "write"), Wire(tenant)
    idle, blocked, subscribed = Wire(limited), Wire(limited), Wire(limited)
    blocked.send("BLPOP queue 0")
    assert subscribed("SUBSCRIBE c") == [b"subscribe", b"c", ":1"]
    assert group.request("DELETE", "tokens?all=true", tenant.name).status_code == 204
    assert kinds(idle.pipeline("SET a 1", f"AUTH {tenant.token}", "GET a")) == ["-WRONGPASS", "+OK", "$-1"]
    assert owner("RPUSH queue secret") == ":1"
    assert kinds([blocked.read(), subscribed.read(), subscribed.read()]) == ["-WRONGPASS", "-WRONGPASS", ""]
    assert owner("LPOP queue") == b"secret"


def test_external_tokens_tls_and_disabled_scripts(tmp_path):
    def sign(claims):
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "kid": "corp"}, claims))
        return f"{signed}.{base64url(key.sign(signed.encode()))}"

    key = Ed25519PrivateKey.generate()
    jwk = {"kty": "OKP", "crv": "Ed25519", "kid": "corp", "x": base64url(key.public_key().public_bytes_raw())}
    grant = {"name": "ada", "oidc": {"issuer": "corp", "claim": "sub", "value": "ada"}, "admin": True}
    with RedisGroup(tmp_path, size=1, tenants=[{"name": "acme", "grants": [grant]}], flags=["--redis-scripts=false"]) as group:

        def configure(**settings):
            (group.certs / "access.json").write_text(json.dumps(settings))
            assert group.admin("GET", "access").json()["errors"] == []

        tenant, url, keys = group.new_tenant(), "https://id.example.org", {"keys": [jwk]}
        configure(tls="Optional", issuers=[{"name": "corp", "url": url, "audience": "kvfleet", "jwks": keys}])
        ada, bob = (sign({"iss": url, "aud": "kvfleet", "sub": name, "exp": int(time.time()) + 3600}) for name in ("ada", "bob"))
        external, plain = Wire(tenant, login=False), Wire(tenant)
        replies = external.pipeline(f"AUTH {ada}", f"AUTH {tenant.name} {bob}", f"AUTH {tenant.name} {ada}", "SET a 1")
        assert kinds(replies) == ["-WRONGPASS", "-WRONGPASS", "+OK", "+OK"]
        assert "scripts are disabled" in plain("EVAL", "return 1", 0)
        wait_for("a note of the plain client", lambda: "uses plain" in group.members[0].log.read_text())
        configure(tls="Optional")
        assert kinds([external("GET a")]) == ["-WRONGPASS"]

        configure(tls="Required")
        refusal = Wire(tenant, login=False)("AUTH", tenant.token)
        assert "rediss://" in refusal and "Secret's ca.crt" in refusal and "data-ca.crt" in refusal
        assert plain.read() == ""
        with redis.Redis.from_url(tenant.url.replace("redis:", "rediss:"), ssl_ca_certs=group.certs / "data-ca.crt") as secure:
            assert secure.get("a") == b"1"


def test_hello_checks_its_options_and_quit_needs_no_token(tenant):
    wire, login, name = Wire(tenant, login=False), f"default {tenant.token}", "n" * 1024
    refused = ["HELLO 4", f"HELLO 2 LOGIN {login}", "HELLO 2 NAME a", f"HELLO 2 SETNAME {name}n", "HELLO 2 SETNAME é"]
    assert kinds(wire.pipeline(*refused, f"DEL 2 AUTH {login}")) == ["-NOPROTO"] + ["-ERR"] * 4 + ["-NOAUTH"]
    assert wire.pipeline(f"HELLO 2 SETNAME {name} AUTH {login}", "CLIENT GETNAME")[1] == name.encode()
    assert Wire(tenant, login=False).pipeline("QUIT", "PING") == ["+OK", ""]
