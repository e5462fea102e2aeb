"""Completion for kubectl and for shells, and the links that it needs."""

import socket
import subprocess

import pytest
from harness.programs import TIMEOUT, built, wait_for


@pytest.fixture
def links(command, tmp_path):
    directory = tmp_path / "bin"
    directory.mkdir()
    command("completion", "install", "--dir", directory)
    return directory


def run(command, *line):
    return subprocess.run(line, env=command.environment, cwd=command.home, capture_output=True, text=True, check=True, timeout=TIMEOUT)


def for_kubectl(command, links, *words):
    done = run(command, links / "kubectl_complete-kv", *words)
    assert done.stderr == ""
    return [line.split("\t")[0] for line in done.stdout.splitlines()]


def test_install_is_repeatable_and_replaces_no_other_program(command, links):
    command("completion", "install", "--dir", links)
    assert {link.resolve() for link in links.iterdir()} == {built("kubectl-kv").resolve()}
    assert "Usage: kvctl" in run(command, links / "kvctl", "--help").stdout

    (links / "kvctl").unlink()
    (links / "kvctl").write_text("another program")
    assert "kvctl is another program" in command("completion", "install", "--dir", links, code=4).stderr
    assert (links / "kvctl").read_text() == "another program"


def test_kubectl_gets_commands_and_flags(command, links):
    assert for_kubectl(command, links, "sup") == ["support-bundle", ":4"]
    assert for_kubectl(command, links, "put", "--if-") == ["--if-revision", "--if-exists", "--if-absent", ":4"]
    assert for_kubectl(command, links, "get", "-o", "j") == ["json", ":4"]


def test_keys_are_completed_by_folder_without_shell_syntax(kv, links):
    for key in ["users/1", "users/2/name", "users/$(id)", "users/a b", "other"]:
        kv("put", key, "1")
    # Completion gives up after a second, which a busy machine may need.
    wait_for("keys", lambda: for_kubectl(kv, links, "get", "users/") == ["users/1", "users/2/", ":6"])

    script = (
        'source <(kvctl completion bash); COMP_WORDS=(kvctl get us); COMP_CWORD=2; _clap_complete_kvctl kvctl us; echo "${COMPREPLY[@]}"'
    )
    in_bash = kv.with_env(PATH=f"{links}:{kv.environment['PATH']}")
    wait_for("a folder", lambda: run(in_bash, "bash", "-c", script + "; true").stdout == "users/\n")


def test_silent_server_gives_no_candidates_and_no_message(command, links):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        target = command.with_env(KVFLEET_ENDPOINT=f"http://127.0.0.1:{silent.getsockname()[1]}", KVFLEET_TOKEN="token")
        assert for_kubectl(target, links, "--request-timeout=1h", "get", "a") == [":4"]
