"""The slow requests, hot keys and quota warning of a tenant's page."""

from harness.cli.console import check_layout
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)>"
SLOW_SCRIPT = "local n = 0 for i = 1, 3000000 do n = n + 1 end return n"


def test_tenant_page_shows_slow_requests_and_hot_keys_as_text(command, tmp_path, open_console, viewport):
    with RedisGroup(tmp_path / "group", size=1, tenants=[{"name": "acme", "quota": {"keys": 1}}]) as group:
        member = group.members[0]
        redis = Wire(Tenant("acme", group.token(), (member.host, member.redis)))
        redis("SET", MARKUP, "planted-value")
        redis("EVAL", SLOW_SCRIPT, 1, MARKUP)

        page = open_console(command.with_env(**group.env()), viewport=viewport)
        expect(page.locator("#slow-requests tr", has_text="EVAL")).to_contain_text(MARKUP)
        expect(page.locator("#slow-requests")).to_contain_text("only member a")
        expect(page.locator("#hot-keys")).to_contain_text(MARKUP)
        expect(page.locator(".callout")).to_contain_text("has reached quota.keys")
        expect(page.locator("body img[src=x]")).to_have_count(0)
        expect(page.locator("main")).not_to_contain_text("planted")
        check_layout(page, "activity")
