"""The guards of the console's HTTP interface."""

import contextlib
import itertools
import json
import re
import signal
import socket
import time
from pathlib import Path

import httpx
import pytest
from harness.cli.console import code_of, console, frames, http_session
from harness.group import Group
from harness.programs import TIMEOUT, wait_for

KEY_PAGE = "/tenant/keys?key=a"


def edit(http, action, url=KEY_PAGE, **fields):
    return http.post("/api/edit", json={"action": action, "url": url, **fields})


def test_code_works_once_and_everything_with_data_needs_the_secret(kv):
    with console(kv) as running, httpx.Client(base_url=running.origin, trust_env=False) as http:
        code = code_of(running.link)
        assert http.post("/api/session", content="wrong").status_code == 401
        session = http.post("/api/session", content=code)
        assert "set-cookie" not in session.headers
        assert http.post("/api/session", content=code).status_code == 401
        for headers in ({}, {"x-console-secret": code}, {"x-console-secret": session.json()["secret"][:-1]}):
            for method, path in (("GET", "/api/page"), ("GET", "/api/value"), ("POST", "/api/edit")):
                assert http.request(method, path, params={"url": KEY_PAGE}, headers=headers).status_code == 401
        assert "acme" not in http.get("/tenant").text
        assert http.post("/api/session", content=code_of(running.next_link())).status_code == 200


def test_browser_gets_its_code_from_a_private_file(kv, tmp_path):
    launcher = tmp_path / "bin/xdg-open"
    launcher.parent.mkdir()
    launcher.write_text('#!/bin/sh\nprintf "%s\\n" "$*" > "$HOME/opened"\n')
    launcher.chmod(0o755)
    with kv.with_env(PATH=launcher.parent, TMPDIR=tmp_path).background("console") as process, httpx.Client(trust_env=False) as http:
        printed, file = process.stdout.readline().decode().strip(), tmp_path / "opened"
        arguments = wait_for("the browser", lambda: file.exists() and file.read_text().strip())
        assert "code=" not in arguments
        page = Path(arguments)
        assert page.stat().st_mode & 0o777 == 0o600

        [opened] = re.findall('content="0;url=([^"]+)"', page.read_text())
        session = f"{printed.split('/tenant')[0]}/api/session"
        assert [http.post(session, content=code_of(link)).status_code for link in (opened, opened, printed)] == [200, 401, 200]

        process.send_signal(signal.SIGINT)
        assert (process.wait(TIMEOUT), page.exists()) == (0, False)


def test_foreign_host_or_origin_is_forbidden_even_with_the_secret(group, kv):
    group.request("PUT", "keys/a", content="x")
    with http_session(kv, "--write") as http:
        port = http.base_url.port
        foreign = [{"Host": f"example.com:{port}"}, {"Origin": "null"}, {"Origin": f"http://127.0.0.1:{port + 1}"}]
        for headers, path in itertools.product(foreign, ("/", "/assets/console.js", "/api/value", "/api/page")):
            assert http.get(path, params={"url": KEY_PAGE}, headers=headers).status_code == 403
        assert http.post("/api/edit", json={"action": "open-edit", "url": KEY_PAGE}, headers=foreign[2]).status_code == 403
        assert http.get("/", headers={"Host": f"localhost:{port}"}).status_code == 200
        policy = http.get("/").headers["content-security-policy"]
        assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy


def test_read_only_console_rejects_every_edit(group, kv):
    revision = group.request("PUT", "keys/a", content="kept").headers["kv-revision"]
    with http_session(kv) as http:
        for response in (
            edit(http, "create", key="b", value="x", kind="text", ttl=""),
            edit(http, "save", text="x", encoding="text", revision=revision),
            edit(http, "set-ttl", ttl="1s", revision=revision),
            edit(http, "remove-ttl", revision=revision),
            edit(http, "delete", revision=revision),
            edit(http, "delete-range", "/tenant/keys?prefix=a", confirmation="a"),
        ):
            assert (response.status_code, "--write" in response.json()["error"]) == (403, True)
    assert [(item["key"], item["value"]) for item in group.request("GET", "keys").json()["items"]] == [("a", "kept")]


def test_deletes_need_the_revision_or_the_prefix(group, kv):
    old = group.request("PUT", "keys/a", content="1").headers["kv-revision"]
    group.request("PUT", "keys/a", content="2")
    with http_session(kv, "--write") as http:
        assert edit(http, "delete", revision=old).status_code == 409
        assert edit(http, "delete-range", "/tenant/keys?prefix=a", confirmation="b").status_code == 400
        assert edit(http, "delete-range", "/tenant/keys", confirmation="").status_code == 400
    assert group.request("GET", "keys/a").text == "2"


def test_edit_keeps_the_kind_and_media_type_of_every_value(group, kv):
    cases = [
        ({"Content-Type": "image/png"}, b"\xff\x00", "hex", "00 fe", b"\x00\xfe"),
        ({"Content-Type": "text/csv"}, b"a", "text", "", b""),
        ({"Content-Type": "application/ld+json"}, b"{}\r\n", "text", "[1.10]\n", b"[1.10]\r\n"),
        ({"KV-Kind": "counter"}, b"1", "text", "9007199254740993", b"9007199254740993"),
        ({"KV-Kind": "list"}, b'["a"]', "text", '["a","b"]', b'["a","b"]'),
    ]
    with http_session(kv, "--write") as http:
        for headers, value, encoding, text, expected in cases:
            group.request("PUT", "keys/a", content=value, headers=headers).raise_for_status()
            before = group.request("GET", "keys/a").headers
            reply = edit(http, "save", text=text, encoding=encoding, revision=before["etag"].strip('"'))
            assert "notice" in reply.json(), reply.text
            after = group.request("GET", "keys/a")
            assert after.content == expected
            assert [after.headers[name] for name in ("kv-kind", "content-type")] == [before["kv-kind"], before["content-type"]]


def test_ttl_edit_keeps_the_value_and_obeys_the_revision_and_the_maximum(command, tmp_path):
    with (
        Group(tmp_path / "group", [{"name": "acme", "ttl": {"max": "2h"}}]) as group,
        http_session(command.with_env(**group.env()), "--write") as http,
    ):
        for kind, value in {"bytes": b"\xff", "string": b"a", "json": b" [1.10]\n", "counter": b"7", "list": b'["a"]'}.items():
            revision = group.request("PUT", "keys/a", content=value, headers={"KV-Kind": kind}).headers["kv-revision"]
            assert "error" in edit(http, "remove-ttl", revision=revision).json()
            assert "error" in edit(http, "set-ttl", ttl="3h", revision=revision).json()
            assert "notice" in edit(http, "set-ttl", ttl="1h", revision=revision).json()
            assert edit(http, "set-ttl", ttl="30m", revision=revision).status_code == 409
            after = group.request("GET", "keys/a")
            assert (after.content, after.headers["kv-kind"]) == (value, kind)


def test_formatting_stays_within_the_limit_of_the_editor(kv):
    with http_session(kv, "--write") as http:
        # Formatting adds two line feeds and two spaces to the brackets and quotes.
        for length, status in (((1 << 20) - 8, 200), ((1 << 20) - 7, 400)):
            assert edit(http, "format", text=json.dumps(["x" * length]), encoding="json", revision="1").status_code == status


def test_no_response_has_a_token_or_a_stored_media_type(group, kv):
    group.request("PUT", "keys/a", content="<script>", headers={"Content-Type": "text/html"})
    created = group.request("POST", "tokens", json={"name": "deploy", "admin": True}).json()["token"]
    with http_session(kv) as http:
        value = http.get("/api/value", params={"url": KEY_PAGE})
        assert (value.text, value.headers["content-type"]) == ("<script>", "application/octet-stream")
        for url, expected in (("/tenant", "Limits"), ("/tenant/access", "deploy"), (KEY_PAGE, "&lt;script&gt;")):
            pages = (frame.get("main", "") for frame in frames(http, url))
            page = next(page for page in pages if page and "aria-busy" not in page)
            assert expected in page
            assert not any(token.split(".")[-1] in page for token in (group.token(grant="admin"), created))


def test_streams_are_limited_in_rate_and_number(group, kv):
    with http_session(kv) as http:
        start = time.monotonic()
        for index, _ in zip(range(6), frames(http, KEY_PAGE), strict=False):
            group.request("PUT", "keys/a", content=str(index))
        assert time.monotonic() - start >= 5 * 0.25

        with contextlib.ExitStack() as stack:
            statuses = [stack.enter_context(http.stream("GET", "/api/page?url=/")).status_code for _ in range(17)]
            assert (statuses[0], statuses[-1]) == (200, 503)

        def is_accepted():
            with http.stream("GET", "/api/page?url=/") as response:
                return response.status_code == 200

        wait_for("closed streams to be released", is_accepted)


@pytest.mark.parametrize("cause", ["port", "token"])
def test_console_does_not_start_with_a_taken_port_or_a_wrong_token(kv, cause):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        if cause == "port":
            assert "--port" in kv("console", "--no-open", "--port", taken.getsockname()[1], code=2).stderr
        else:
            assert kv.with_env(KVFLEET_TOKEN="wrong")("console", "--no-open", code=5).stdout == b""
