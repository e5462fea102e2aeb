"""A command acts only on the target that the user named, and says what it replaces."""

import os
import shlex
import threading

import pytest
from harness.group import Kvnode, as_flags
from harness.programs import built


def test_variables_of_the_dev_banner_reach_the_tenant_and_the_member(command, tmp_path):
    node = Kvnode("dev", tmp_path / "log", ports=[0] * 5)
    with node.running([built("kvnode"), "--dev", "--data-dir", tmp_path / "ada's data", *as_flags(node.listen_settings())]):
        node.wait_for("the banner", lambda: "Ctrl-C" in node.log.read_text())
        words = [word for line in node.log.read_text().splitlines() if line.startswith("export ") for word in shlex.split(line)[1:]]
        kv = command.with_env(**dict(word.split("=", 1) for word in words))
        kv("put", "a", "b")
        assert (kv("get", "a").text, kv("status", "-o", "json").json()["health"]) == ("b", "Healthy")


@pytest.mark.parametrize("flag", ["--namespace", "--context", "--kubeconfig"])
def test_endpoint_in_the_environment_does_not_override_a_flag(kv, flag):
    kv("put", "a", "kept")
    message = kv("del", "--all", "--yes", flag, "staging", code=2).stderr
    assert flag in message and "KVFLEET_ENDPOINT" in message
    assert kv("get", "a").text == "kept"


@pytest.mark.parametrize("name", ["failover", "restart", "status", "backups"])
def test_cluster_command_rejects_an_endpoint(command, name):
    assert "--endpoint names a tenant" in command(name, "--endpoint", "http://staging.invalid", code=2).stderr


def test_import_asks_before_it_replaces_keys(kv, tmp_path):
    kv("put", "a", "live")
    (tmp_path / "new.json").write_text('{"a": "imported", "b": "imported"}')
    assert "replaces 1 existing key" in kv("import", "new.json", "--dry-run").stderr
    assert "replace 1 existing key of tenant acme" in kv("import", "new.json", code=2).stderr
    assert (kv("get", "a").text, kv("get", "b", code=None).code) == ("live", 3)
    for consent in [("--yes",), ("--on-conflict", "overwrite")]:
        kv("put", "a", "live")
        kv("import", "new.json", *consent)
        assert kv("get", "a").text == "imported"


def test_export_fails_if_the_reader_of_its_file_ends(kv, tmp_path):
    kv("put", "large", stdin="x" * 500_000)
    os.mkfifo(tmp_path / "pipe")
    threading.Thread(target=lambda: (tmp_path / "pipe").open().close(), daemon=True).start()
    assert "cannot write -f pipe" in kv("export", "-f", "pipe", code=1).stderr


def test_advice_names_commands_and_flags(kv):
    assert "pass --type string" in kv("put", "a", "{x", "--type", "json", code=2).stderr
    add = ("user", "add", "ada", "--allow", "r", "--password-stdin")
    kv(*add, stdin="staple of the day")
    assert "`kubectl kv user update`" in kv(*add, stdin="staple of the day", code=4).stderr
    assert "1 or more" in kv("ls", "--limit", "0", code=2).stderr
    assert (
        "ahead of the current revision"
        in kv("watch", "--since", "99999", "--resume-timeout", "1s", "--request-timeout", "2s", code=6).stderr
    )
