"""login, logout and the stored session."""

import contextlib
import json
import stat

import pytest
from harness.cli.streams import Lines
from harness.programs import TIMEOUT, wait_for

PASSWORD = "correct horse battery"


@pytest.fixture
def ada(kv):
    """kubectl-kv with only the session of the user ada."""
    kv("user", "add", "ada", "--allow", "rw", "--password-stdin", stdin=PASSWORD)
    command = kv.with_env(KVFLEET_TOKEN=None)
    command("login", "ada", "--password-stdin", stdin=PASSWORD)
    return command


@pytest.fixture
def file(ada):
    (path,) = (ada.home / ".local/state/kvfleet/sessions").glob("*.json")
    return path


def make_due(file):
    """Makes the session due for a refresh, and returns it."""
    session = {**json.loads(file.read_text()), "refresh_at": 0}
    file.with_suffix(".new").write_text(json.dumps(session))
    file.with_suffix(".new").replace(file)
    return session


def is_valid(group, session):
    return group.request("GET", "usage", headers={"Authorization": f"Bearer {session['access_token']}"}).status_code == 200


def secret_files(file):
    return [path for path in file.parent.iterdir() if path.stat().st_size]


def test_session_is_private_and_only_for_its_endpoint(ada, file, group):
    assert ada.subject() == "user:ada"
    assert stat.S_IMODE(file.parent.stat().st_mode) == 0o700
    assert [stat.S_IMODE(path.stat().st_mode) for path in secret_files(file)] == [0o600, 0o600]
    assert not any(PASSWORD in path.read_text() for path in secret_files(file))
    assert "needs a token" in ada("usage", "--endpoint", group.endpoint("other"), code=2).stderr


def test_given_token_is_preferred_to_the_session(ada, kv, group):
    assert kv.subject() == "grant:admin"
    assert kv.subject("--token-file", group.token_file()) == "tenant"
    assert ada.with_env(KVFLEET_TOKEN_FILE=group.token_file()).subject() == "tenant"
    assert ada.with_env(KVFLEET_TOKEN="").subject() == "user:ada"
    assert "KVFLEET_TOKEN instead of the session" in kv("login", "ada", "--password-stdin", stdin=PASSWORD).stderr


def test_login_replaces_the_session_only_if_it_succeeds(ada, file, group):
    first = json.loads(file.read_text())
    assert "session has ended" not in ada("login", "ada", "--password-stdin", stdin="a wrong password", code=5).stderr
    assert (json.loads(file.read_text()), is_valid(group, first)) == (first, True)
    server = ("--endpoint", group.members[0].url)
    assert "tenant's name" in ada("login", "ada", "--password-stdin", *server, stdin=PASSWORD, code=2).stderr
    ada("login", "ada", "--password-stdin", *server, "-t", "acme", stdin=PASSWORD)
    assert (ada.subject(), is_valid(group, first)) == ("user:ada", False)


def test_concurrent_processes_share_one_refresh(ada, file, group):
    for _ in range(3):
        old = make_due(file)
        with contextlib.ExitStack() as stack:
            processes = [stack.enter_context(ada.background("usage")) for _ in range(8)]
            assert [process.wait(TIMEOUT) for process in processes] == [0] * 8
        new = json.loads(file.read_text())
        assert new["refresh_token"] != old["refresh_token"]
        assert file.with_suffix(".token").read_text() == new["access_token"]
        # A session keeps only four access tokens, so a refresh by each process would have displaced this one.
        assert is_valid(group, old)


def test_running_command_refreshes_the_session(ada, file):
    with ada.background("watch") as process:
        assert "Watching" in Lines(process.stderr).next()
        make_due(file)
        wait_for("a refresh", lambda: json.loads(file.read_text())["refresh_at"])
        ada("put", "a", "x")
        assert Lines(process.stdout).next().endswith("a\tx")


def test_revoked_session_asks_for_a_login_and_can_be_logged_out(ada, kv, file):
    kv("user", "rm", "ada", "--yes")
    assert "kubectl kv login" in ada("get", "a", code=5).stderr
    make_due(file)
    assert "kubectl kv login" in ada("whoami", code=5).stderr
    assert ada("logout", "-o", "json").json() == {"logged_out": True}
    assert secret_files(file) == []
    assert ada("logout", "-o", "json").json() == {"logged_out": False}


def test_logout_ends_the_session_even_beside_a_given_token(kv, file, group):
    session = make_due(file)
    kv("logout")
    assert (is_valid(group, session), secret_files(file), kv.subject()) == (False, [], "grant:admin")


def test_logout_without_a_server_deletes_the_files_and_fails(ada, file, group):
    group.members[0].kill()
    assert "may not have ended" in ada("logout", code=6).stderr
    assert secret_files(file) == []


def test_damaged_session_is_replaced_by_a_login(ada, file):
    file.write_text("{")
    assert "log in again" in ada("usage", code=1).stderr
    ada("login", "ada", "--password-stdin", stdin=PASSWORD)
    assert ada.subject() == "user:ada"


def test_user_changes_the_own_password_and_stays_logged_in(ada):
    new = "staple of the day"
    assert "two lines" in ada("user", "passwd", "--password-stdin", stdin=new, code=2).stderr
    ada("user", "passwd", "--password-stdin", stdin=f"a wrong password\n{new}\n", code=5)
    ada("user", "passwd", "bob", "--password-stdin", stdin=new, code=5)
    ada("user", "passwd", "--password-stdin", stdin=f"{PASSWORD}\r\n{new}\r\n")
    assert ada.subject() == "user:ada"
    ada("login", "ada", "--password-stdin", stdin=new)
