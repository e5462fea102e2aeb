"""Output that must not mislead: similar keys, rules for all keys, denials and mistyped names."""

import json

from harness.cli.imports import load


def add_user(kv, name, rule):
    return kv("user", "add", name, "--allow", rule, "--password-stdin", stdin="correct horse battery")


def test_similar_keys_can_be_told_apart(kv, group):
    shown = {key: key for key in ("port", "a b", "हिंदी", "port\\n")}
    shown |= {key: json.dumps(key) for key in ("port ", " port", '"port "', "port\n")}
    shown |= {f"port{chr(code)}": f'"port\\u{{{code:x}}}"' for code in (0xA0, 0xAD, 0x200B, 0x2800, 0x3164, 0xFE0F, 0xFEFF, 0xE0041)}
    load(group, dict.fromkeys(shown, "x"))
    expected = [shown[key] for key in sorted(shown)]
    assert kv.on_terminal("ls").read().splitlines() == expected
    header, *rows = kv("ls", "-l").text.splitlines()
    assert [row[header.index("KEY") :] for row in rows] == expected
    assert '("port ")' in kv("del", "--prefix", "port ", "--dry-run").text
    assert kv("ls", "port ").text == "port \n"


def test_denial_names_the_allowed_prefixes(kv):
    token = kv("token", "create", "shop", "--allow=rw:carts/", "--allow=r:prices/", "--allow=r:prices/eu/").text
    for arguments in [("ls",), ("ls", "carts", "--count"), ("watch",), ("export",), ("get", "a"), ("put", "a", "b"), ("del", "--all")]:
        message = kv.with_env(KVFLEET_TOKEN=token)(*arguments, code=5).stderr
        assert 'you may read the prefix "carts/" or "prices/", and write the prefix "carts/"' in message
        assert "whoami" not in message


def test_rule_for_all_keys_says_so(kv):
    created = kv("token", "create", "wide", "--allow", "rw", "-o", "json")
    whoami = kv.with_env(KVFLEET_TOKEN=created.json()["token"])("whoami")
    for text in [created.stderr, whoami.text, kv("token", "ls").text, add_user(kv, "ada", "rw").text, kv("user", "ls").text]:
        assert "rw on all keys" in text
    assert "unset shell variable" in kv("token", "create", "slip", "--allow", "rw:/").stderr
    assert "warning" not in kv("token", "create", "fine", "--allow", "rw:/a/").stderr


def test_update_replaces_rules_and_asks_before_opening_all_keys(kv, group):
    def user():
        return group.request("GET", "users").json()["items"][0]

    add_user(kv, "ada", "rw:a/")
    assert "were: rw:a/" in kv("user", "update", "ada", "--allow", "r:b/", "--ack", "all").text
    for arguments in [(), ("--allow", "r"), ("--allow", "r:", "--yes"), ("--allow", "r", "b/", "--yes")]:
        kv("user", "update", "ada", *arguments, code=2)
    assert user()["rules"] == [{"scopes": ["read"], "prefix": "b/"}]
    kv("user", "update", "ada", "--allow", "r", "--yes")
    kv("user", "update", "ada", "--allow", "rw", code=2)
    kv("user", "update", "ada", "--admin-rights")
    assert user()["admin"]
    kv("user", "update", "ada", "--allow", "r")
    assert not user().get("admin")


def test_mistyped_name_lists_the_most_similar_first(kv, group):
    assert "there are none" in kv("user", "rm", "ada", code=3).stderr
    add_user(kv, "ada", "r")
    assert "the only one is ada" in kv("user", "update", "aad", "--allow", "r:a", code=3).stderr
    for name in [*"abcdefghijk", "shop"]:
        token = group.request("POST", "tokens", json={"name": name, "admin": True}).json()
    message = kv("token", "revoke", "shpo", code=3).stderr
    assert ("choose one of shop, " in message, "and 2 more" in message) == (True, True)
    assert f"choose one of {token['id']}" in kv("token", "revoke", token["id"][:-1], code=3).stderr
    assert token["token"].lower() not in kv("token", "revoke", f"Bearer {token['token']}", code=2).stderr.lower()


def test_misplaced_secret_is_not_quoted(kv):
    token = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhIn0.SEKRET"
    passwords = ["login ada SEKRET", "login ada:SEKRET", "login ada --password-stdin=SEKRET", "user passwd ada SEKRET"]
    for line in [token, f"get a -t {token}", f"login {token}", *passwords]:
        for flags in [(), ("-o", "json")]:
            message = kv(*line.split(), *flags, code=2).stderr
            assert "SEKRET" not in message
            assert ("--password-stdin" if line.startswith(("login", "user")) else "<a token>") in message


def test_wrong_port_is_not_a_missing_key(kv, group):
    assert "data port" in kv("get", "a", "--endpoint", f"http://127.0.0.1:{group.members[0].health}", code=1).stderr


def test_familiar_command_of_another_tool_leads_to_its_equivalent(command):
    for line, tip, misleading in [
        ("mv a b", "`get OLD` to `put NEW`", "move"),
        ("version", "--version", "persist"),
        ("get --prefix a", "`export PREFIX`", "--profile"),
        ("ls --prefix=a", "without --prefix", "--profile"),
        ("user mv a b", "unrecognized subcommand", "key"),
    ]:
        message = command(*line.split(), code=2).stderr
        assert (tip in message, misleading in message) == (True, False), message
