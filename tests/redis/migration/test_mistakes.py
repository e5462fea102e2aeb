"""A mistake of the user neither loses data nor gives a false `equal`."""

import pytest
from harness.redis_group import issue
from harness.redis_migration import Migration, address, assert_equal, connect, send
from harness.redis_server import redis_server


@pytest.fixture
def migration(request, tmp_path, tenant):
    program = getattr(request, "param", "redis-7.0")
    with redis_server(tmp_path, "--requirepass", "any", "--notify-keyspace-events", "EA", program=program) as source:
        send(connect(source), "MSET a old b 1")
        yield Migration(tmp_path, source, tenant)


def test_one_event_does_not_prove_assumed_notifications(migration):
    send(connect(migration.source), "CONFIG SET notify-keyspace-events Egx", "ACL SETUSER default -config")
    with migration.follow("--assume-notifications") as sync:
        sync.expect("following:")
        send(connect(migration.source), "SET a new", "EXPIRE b 999")
        sync.finish()
    assert_equal(migration.source, migration.target)


@pytest.mark.parametrize("migration", ["redis-7.0", "redis-6.2"], indirect=True)
def test_briefly_lowered_notifications_are_noticed(migration):
    with migration.follow() as sync:
        sync.expect("following:")
        setting = "CONFIG SET notify-keyspace-events"
        send(connect(migration.source), "MULTI", f"{setting} Ex", "SET a new", f"{setting} EA", "EXEC")
        sync.finish()
    assert send(connect(migration.target), "GET a") == [b"new"]


@pytest.mark.parametrize(("keys", "command"), [(0, "PING"), (1200, "PING"), (1200, "CONFIG SET hz 20")])
def test_early_switch_keeps_the_writes_to_the_target(migration, keys, command):
    send(connect(migration.source), *(f"SET key:{number} 1" for number in range(keys)))
    with migration.follow() as sync:
        sync.expect("following:")
        send(connect(migration.target), "MSET order 1 a newer")
        send(connect(migration.source), command)
        output = sync.finish(code=4)
    assert "incomplete: only the target has order" in output and "run the command again" not in output
    assert send(connect(migration.target), "GET order", "GET a") == [b"1", b"newer"]


def test_databases_are_not_omitted_silently(migration):
    migration.urls[1] += "/0"
    migration("sync")
    send(connect(migration.source, 2), "SET x 1")
    assert "database 2 would be omitted" in migration("sync", "--yes", code=2).stderr
    assert "database 2 would be omitted" in migration("compare", code=2).stderr
    migration.urls[0] += "/2"
    assert "equal: database 2 of the source and database 0 of the target" in migration("sync", "--yes").text


def test_empty_source_is_refused(migration, tmp_path):
    assert "it is empty" in Migration(tmp_path, migration.target, migration.source)("sync", "--yes", code=2).stderr
    assert send(connect(migration.source), "DBSIZE") == [2]


def test_existing_and_deleted_keys_are_counted(migration):
    send(connect(migration.target, 5), "MSET x 1 y 1 z 1")
    prompt = migration("sync", code=2).stderr
    assert "3 keys of the target" in prompt and "2 keys of the source" in prompt
    assert [line.get("deleted") for line in migration("sync", "--yes", "-o", "json").json_lines()] == [3, 0, None]


def test_same_tenant_is_refused_with_another_token(tmp_path, group, tenant, new_tenant):
    same = Migration(tmp_path, tenant, issue(group, tenant, "", "read", "write"))
    for action in ("compare", "sync"):
        assert "the same server" in same(action, code=2).stderr
    Migration(tmp_path, tenant, new_tenant())("compare")


def test_import_warns_only_if_databases_are_hidden(tmp_path, group, tenant):
    send(connect(tenant), "SET p1 1")
    for source, is_hidden in [(tenant, False), (issue(group, tenant, "p", "read"), True)]:
        kv = Migration(tmp_path, source, tenant).kv.with_env(**group.env())
        assert ("does not report other" in kv("import", address(source), "--match", "p*", "--dry-run").stderr) == is_hidden


def test_reconfigured_tenant_is_compared_again(migration, tmp_path):
    source, setting = connect(migration.target), "CONFIG SET notify-keyspace-events"
    send(source, f"{setting} EA", "SET a old")
    back = Migration(tmp_path, migration.target, migration.source)
    assert back("sync", "--follow", "--yes", stdin="done\n").text.count("compared:") == 1
    with back.follow("--yes") as sync:
        sync.expect("following:")
        send(source, f"{setting} EA")
        assert sync.finish().count("compared:") == 2


def test_rest_port_is_named_as_the_cause(migration, group):
    migration.urls[1] = group.members[0].url.replace("http", "redis")
    assert "not in the Redis protocol" in migration("compare", code=1).stderr
