"""whoami, audit, token and user."""

import pytest
from harness.cli.streams import finish

PASSWORD = " correct horse é "


def can_log_in(group, password):
    login = {"tenant": "acme", "username": "ada", "password": password}
    return group.http.post(f"{group.members[0].url}/api/v1/auth/login", json=login).status_code == 200


def answer(terminal, *dialog):
    shown = ""
    for prompt, text in dialog:
        terminal.expect_exact(prompt)
        shown += terminal.before
        if "assword" in prompt:
            terminal.waitnoecho()
        terminal.sendline(text)
    code, rest = finish(terminal)
    return code, shown + rest


def test_created_token_is_alone_on_stdout_and_has_only_its_rules(kv):
    result = kv("token", "create", "Checkout", "--allow", "rw:orders/", "--allow", "r:prices/", "--ttl", "1h")
    (token,) = result.text.split()
    assert token not in result.stderr
    checkout = kv.with_env(KVFLEET_TOKEN=token)
    checkout("put", "orders/1", "x")
    checkout("ls", "prices/")
    checkout("put", "prices/1", "x", code=5)
    assert "--grant" in checkout("token", "ls", code=5).stderr
    (listed,) = kv("token", "ls", "-o", "json").json()["items"]
    assert checkout("whoami", "-o", "json").json()["subject"] == f"token:{listed['id']}"
    for text in [checkout("whoami").text, kv("token", "ls").text]:
        assert ("rw:orders/, r:prices/" in text, token in text) == (True, False)
    assert kv("token", "create", "root", "--admin-rights", "-o", "json").json()["admin"]


def test_invalid_token_is_not_created(kv):
    for arguments, message in [
        ((), "--allow"),
        (("--allow", "orders/"), "rw:orders/"),
        (("--allow", "rw:"), "without a colon"),
        (("--allow", "rw:orders/*"), "not a pattern"),
        (("--allow", "r:a/,w:b/"), "its own --allow"),
        (("--allow", "r", "--admin-rights"), "cannot be used with"),
        (("--allow", "r") * 17, "16 times"),
        (("--allow", "r", "--ttl", "0"), "1s to 365d"),
    ]:
        assert message in kv("token", "create", "a", *arguments, code=2).stderr
    assert kv("token", "ls", "-o", "json").json() == {"items": []}


def test_revoke_shows_the_token_and_asks(kv):
    first, second, other = (kv("token", "create", name, "--allow", "r:a/", "-o", "json").json() for name in ["ci", "ci", "other"])

    def valid():
        return [kv.with_env(KVFLEET_TOKEN=one["token"])("whoami", code=None).code == 0 for one in (first, second, other)]

    assert second["id"] in kv("token", "revoke", "ci", "--yes", code=2).stderr
    assert first["token"].lower() not in kv("token", "revoke", first["token"], code=2).stderr.lower()
    assert "--yes" in kv("token", "revoke", "other", code=2).stderr
    kv("token", "revoke", "", "--yes", code=3)
    assert answer(kv.on_terminal("token", "revoke", "--all"), ("revoke 3 tokens", "n"))[0] == 1
    assert valid() == [True, True, True]
    assert answer(kv.on_terminal("token", "revoke", first["id"]), (f"ci ({first['id']}; r:a/)", "y"))[0] == 0
    assert valid() == [False, True, True]
    assert len(kv("token", "revoke", "--all", "--yes", "-o", "json").json()["revoked"]) == 2
    assert valid() == [False, False, False]
    entries = kv("audit", "--limit", 2, "-o", "json").json()["items"]
    assert [entry["action"] for entry in entries] == ["token.revoke-all", "token.revoke"]
    assert kv("audit").text.count("token.create") == 3


def test_password_from_stdin_loses_only_its_line_ending(kv, group):
    add = ("user", "add", "ada", "--allow", "r")
    assert "--password-stdin" in kv(*add, stdin=PASSWORD, code=2).stderr
    for text in ["", "\n", "short\n", f"{PASSWORD}\nmore\n", "x" * 100_000]:
        assert PASSWORD not in kv(*add, "--password-stdin", stdin=text, code=2).stderr
    kv(*add, "--password-stdin", stdin=PASSWORD + "\n")
    assert (can_log_in(group, PASSWORD), can_log_in(group, PASSWORD.strip())) == (True, False)
    kv(*add, "--password-stdin", stdin=PASSWORD, code=4)
    for encoding in ["utf-8", "utf-8-sig", "utf-16"]:
        kv("user", "passwd", "ada", "--password-stdin", stdin=f"{PASSWORD}{encoding}\r\n".encode(encoding))
        assert can_log_in(group, PASSWORD + encoding)
    kv("user", "passwd", "bob", "--password-stdin", stdin=PASSWORD, code=3)


def test_user_is_added_and_removed_on_a_terminal(kv, group):
    add = ("user", "add", "ada", "--allow", "rw:a/")
    code, output = answer(kv.on_terminal(*add), ("New password: ", PASSWORD), ("Repeat the new password: ", PASSWORD + "x"))
    assert (code, "differ" in output, kv("user", "ls", "-o", "json").json()) == (2, True, {"items": []})
    code, output = answer(kv.on_terminal(*add), ("New password: ", PASSWORD), ("Repeat the new password: ", PASSWORD))
    assert (code, "horse" in output, can_log_in(group, PASSWORD)) == (0, False, True)
    assert kv("user", "ls").text.splitlines()[1].split()[:2] == ["ada", "rw:a/"]
    assert answer(kv.with_env(KVFLEET_TOKEN=None).on_terminal("login"), ("User: ", "Ada"), ("Password: ", PASSWORD))[0] == 0
    kv("user", "rm", "ada", code=2)
    assert answer(kv.on_terminal("user", "rm", "ada"), ("remove user ada (rw:a/) of tenant acme", "y"))[0] == 0
    assert not can_log_in(group, PASSWORD)
    kv("user", "rm", "ada", "--yes", code=3)


@pytest.mark.parametrize("arguments", [("login", "ada"), ("user", "add", "ada", "--allow", "r"), ("user", "passwd", "ada")])
def test_password_is_not_sent_over_plain_http_beyond_loopback(command, arguments):
    remote = command.with_env(KVFLEET_ENDPOINT="http://kv.invalid:8080/api/v1/tenants/acme", KVFLEET_TOKEN="token")
    assert "--allow-plain" in remote(*arguments, "--password-stdin", stdin=PASSWORD, code=2).stderr


def test_allow_plain_permits_the_login(kv, group):
    kv("user", "add", "ada", "--allow", "r", "--password-stdin", stdin=PASSWORD)
    # The member serves as the HTTP proxy, so the name is never resolved.
    remote = kv.with_env(KVFLEET_ENDPOINT="http://kv.invalid/api/v1/tenants/acme", KVFLEET_TOKEN=None, HTTP_PROXY=group.members[0].url)
    remote("login", "ada", "--password-stdin", "--allow-plain", stdin=PASSWORD)
    assert remote("whoami", "-o", "json").json()["subject"] == "user:ada"
