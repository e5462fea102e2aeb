"""The records of the Redis port, in the key browser."""

import pytest
from harness.cli.console import button, path_of
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire
from playwright.sync_api import expect

#: The name in the console, the command that creates the key, and the command that reads it.
TYPES = [
    ("hash", ("HSET", "field", "old"), ("HGET", "field")),
    ("list", ("RPUSH", "old"), ("LINDEX", 0)),
    ("set", ("SADD", "old"), ("SMEMBERS",)),
    ("sorted set", ("ZADD", 1.5, "old"), ("ZRANGE", 0, -1, "WITHSCORES")),
    ("stream", ("XADD", "1-1", "field", "old"), ("XRANGE", "-", "+")),
    ("string", ("SET", "old"), ("GET",)),
]


@pytest.fixture
def store(command, tmp_path):
    acme = {"name": "acme", "quota": {"storage": "10Mi"}, "limits": {"maxValueSize": "1Mi"}}
    with RedisGroup(tmp_path / "group", size=1, tenants=[acme]) as group:
        member = group.members[0]
        yield command.with_env(**group.env()), Wire(Tenant("acme", group.token(), (member.host, member.redis)))


def test_each_type_is_named_and_its_edit_is_read_on_the_redis_port(store, open_console):
    kv, redis = store
    for name, (create, *arguments), _ in TYPES:
        redis(create, name, *arguments)
    page = open_console(kv, "--write", path="/tenant/keys")
    expect(page.locator(".list .kind")).to_have_text([name for name, *_ in TYPES])

    for name, _, (read, *arguments) in TYPES:
        before = repr(redis(read, name, *arguments))
        page.goto(path_of(name))
        button(page, "Edit").click()
        editor = page.locator("textarea")
        editor.fill(editor.input_value().replace("old", "new"))
        button(page, "Review changes").click()
        button(page, "Save").click()
        expect(page.locator("#value")).to_contain_text("new")
        assert "old" in before and repr(redis(read, name, *arguments)) == before.replace("old", "new"), name


def test_sorted_set_is_ordered_by_score(store, open_console):
    kv, redis = store
    redis("ZADD", "ranks", "inf", "a", 10, "b", 9.5, "d", 9.5, "c", "-inf", "e")
    page = open_console(kv, path=path_of("ranks"))
    expect(page.locator("#value .name")).to_have_text([f'"{member}"' for member in "ecdba"])


def test_one_large_collection_below_the_quota_causes_no_warning(store, open_console):
    kv, redis = store
    for _ in range(74):
        redis("RPUSH", "jobs", "x" * 100_000)
    page = open_console(kv)
    expect(page.locator("#tiles")).to_contain_text("70%")
    expect(page.locator(".callout")).to_have_count(0)
