"""Gitea keeps its sessions, cache, queues and locks on the server."""

import contextlib
import os
import pwd
import shutil
import subprocess
import tempfile
from pathlib import Path

import httpx
import pytest
from harness.ports import reserve_port
from harness.programs import TIMEOUT, background, tool, wait_for

USER, PASSWORD = "ann", "a-long-password"
SETTINGS = """
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[cron.update_checker]
ENABLED = false
[security]
INSTALL_LOCK = true
[database]
DB_TYPE = sqlite3
SQLITE_TIMEOUT = 90000
[log]
LEVEL = Warn
[session]
PROVIDER = redis
PROVIDER_CONFIG = {redis}/0?read_timeout=90s
[cache]
ADAPTER = redis
HOST = {redis}/1?read_timeout=90s
[queue]
TYPE = redis
CONN_STR = {redis}/2?read_timeout=90s
[global_lock]
SERVICE_TYPE = redis
SERVICE_CONN_STR = {redis}/3?read_timeout=90s
"""


class Gitea:
    def __init__(self, home, server):
        port, settings = reserve_port(), home / "app.ini"
        settings.write_text(SETTINGS.format(port=port, redis=server.url))
        self.url = f"http://127.0.0.1:{port}"
        # Gitea does not run as root, and another user may be unable to read the tool cache.
        self.command = [shutil.copy(tool("gitea"), home), "--work-path", home, "--config", settings]
        account = pwd.getpwuid(os.geteuid()) if os.geteuid() else pwd.getpwnam("nobody")
        for path in (home, settings):
            shutil.chown(path, account.pw_uid)
        self.options = {"cwd": home, "user": account.pw_uid, "env": {"HOME": str(home), "USER": account.pw_name, "PATH": os.defpath}}

    def run(self, *arguments):
        subprocess.run([*self.command, *arguments], check=True, timeout=TIMEOUT, **self.options)

    @contextlib.contextmanager
    def serving(self):
        with background([*self.command, "web"], **self.options):
            wait_for("Gitea", lambda: httpx.get(f"{self.url}/api/healthz").is_success, retry_on=httpx.TransportError)
            yield

    def api(self, method, path, **body):
        response = httpx.request(method, f"{self.url}/api/v1/{path}", json=body or None, auth=(USER, PASSWORD), timeout=TIMEOUT)
        assert response.is_success, response.text
        return response.content and response.json()


@pytest.fixture
def gitea(server):
    with tempfile.TemporaryDirectory() as home:
        prepared = Gitea(Path(home), server)
        prepared.run("migrate")
        prepared.run("admin", "user", "create", "--username", USER, "--password", PASSWORD, "--email", "ann@example.com")
        yield prepared


def cached_commit_counts(browser, cache):
    assert "tea.txt" in browser.get(f"/{USER}/menu").text
    return cache.mget(cache.keys("commits-count-*main"))


def test_pull_request_is_merged_and_the_session_survives_a_restart(server, gitea):
    repository = f"repos/{USER}/menu"
    with httpx.Client(base_url=gitea.url, timeout=TIMEOUT) as browser:
        with gitea.serving():
            assert browser.post("/user/login", data={"user_name": USER, "password": PASSWORD}).status_code == 303
            gitea.api("POST", "user/repos", name="menu", auto_init=True, private=True)
            gitea.api("POST", f"{repository}/contents/tea.txt", content="dGVh", new_branch="tea")
            gitea.api("POST", f"{repository}/pulls", title="Add oolong", head="tea", base="main")
            # A queue feeds the search index, and a merge takes a lock.
            wait_for("the search index", lambda: gitea.api("GET", f"{repository}/issues?q=oolong"))
            wait_for("the check for conflicts", lambda: gitea.api("GET", f"{repository}/pulls/1")["mergeable"])
            gitea.api("POST", f"{repository}/pulls/1/merge", Do="merge")
            # The queued task of the merge may remove the entry after a page has stored it.
            wait_for("the cached number of commits", lambda: cached_commit_counts(browser, server.client(db=1)) == [b"3"])

        with gitea.serving():
            session = browser.cookies["i_like_gitea"]
            assert (browser.get(f"/{USER}/menu/raw/branch/main/tea.txt").text, server.client().exists(session)) == ("tea", 1)
            browser.post("/user/logout", data={"_csrf": browser.cookies["_csrf"]})
            assert (browser.get(f"/{USER}/menu").status_code, server.client().exists(session)) == (404, 0)
