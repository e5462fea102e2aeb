"""Starts members, and runs the Go client's tests against them with the race detector. (covers row 37)"""

import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from harness.group import Group
from harness.member import Member, clear, with_tenants
from harness.ports import free_ports
from harness.programs import ROOT, TIMEOUT, background, built, output, wait_for
from harness.sizes import scaled
from rest.test_proxy import nginx

MODULE = ROOT / "clients/go"
#: The Go client has no accounts, imports or exports. It leaves out the scenarios of these files, and must pass all others.
LEFT_OUT = {"access", "transfer"}
SCENARIOS = [
    {"tenant": "acme", **scenario}
    for file in sorted((ROOT / "clients/conformance").glob("*.yaml"))
    if file.stem not in {"tenants", *LEFT_OUT}
    for scenario in yaml.safe_load(file.read_text())
]

Command = Callable[..., list[str]]


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("go") / "tests"
    output("go", "test", "-C", MODULE, "-race", "-c", "-o", path, "./tests")
    return path


@pytest.fixture
def go_test(program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Command:
    """Writes the setup, and returns the command for the Go tests that `selection` names."""

    def command(selection: str, **setup: object) -> list[str]:
        (tmp_path / "setup.json").write_text(json.dumps(setup))
        monkeypatch.setenv("KVFLEET_TEST_SETUP", str(tmp_path / "setup.json"))
        return [str(program), "-test.v", "-test.timeout=10m", selection]

    return command


def check_conformance(go_test: Command, member: Member, scenarios: list[dict], **setup: object) -> None:
    command = go_test("-test.run=TestConformance", members=[member.url], tokens=member.tokens, scenarios=scenarios, **setup)
    result = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    assert (result.returncode, result.stdout.count("--- PASS: TestConformance/")) == (0, len(scenarios)), result.stdout


def test_conformance(go_test: Command) -> None:
    port, dead_port = free_ports(2)
    proxy = [sys.executable, ROOT / "clients/conformance/fault_proxy.py"]
    with with_tenants() as member, background([*proxy, member.url.rpartition(":")[2], str(port), str(dead_port)]):
        wait_for("the proxy", lambda: socket.create_connection(("127.0.0.1", port)), retry_on=ConnectionError).close()
        proxies = {"proxy": f"http://127.0.0.1:{port}", "dead": f"http://127.0.0.1:{dead_port}"}
        check_conformance(go_test, member, SCENARIOS, proxies=proxies)


def test_conformance_behind_nginx(go_test: Command) -> None:
    with with_tenants() as member, nginx(member) as proxied:
        check_conformance(go_test, proxied.rewriting, [scenario for scenario in SCENARIOS if "client" not in scenario])


def test_retries_rotations_watch_and_lock(go_test: Command, tmp_path: Path) -> None:
    tenants = [{"name": "acme"}, {"name": "team"}, {"name": "churn", "quota": {"storage": "4Mi"}}, {"name": "full", "quota": {"keys": 1}}]
    output(built("kvnode"), "certs", "--out", tmp_path / "other")
    with Group(tmp_path, tenants).running() as group:
        tokens = {file.stem: file.read_text().strip() for file in (tmp_path / "tokens").glob("*.token")}
        certs = {"certs": str(group.certs), "otherCerts": str(tmp_path / "other")}
        command = go_test("-test.skip=TestConformance|TestFailover", members=[group.members[0].url], tokens=tokens, **certs)
        assert subprocess.call(command) == 0


def test_leader_kill_repeats_no_write_and_skips_no_change(go_test: Command, tmp_path: Path) -> None:
    with Group(tmp_path, size=3) as group:
        wait_for("three voters", lambda: all(group.readiness(member).is_success for member in group.members))
        members = [member.url for member in group.members]
        command = go_test("-test.run=TestFailover", members=members, tokens={"acme": group.token()}, batches=scaled(quick=0, full=10_000))
        with background(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            assert any(line == "kill the leader\n" for line in process.stdout)
            group.leader().kill()
            rest = process.communicate(timeout=3 * TIMEOUT)[0]
            print(rest)
            assert process.returncode == 0


def test_examples_and_the_programs_of_the_readme(manual: Path, member: Member, tmp_path: Path) -> None:
    examples = manual / "clients/go"
    environment = os.environ | {"KVFLEET_ENDPOINT": member.endpoint("acme"), "KVFLEET_TOKEN": member.tokens["acme"]}
    with member.client("acme") as client:
        clear(client)

    def go(*arguments: str | Path) -> str:
        return subprocess.check_output(["go", *arguments], cwd=MODULE, env=environment, text=True)

    # Go builds a file that is named on the command line with the module of the working directory.
    go("test", "-race", "-count=1", examples / "example_test.go")
    assert "watch: bye\nwatch: absent\n" in go("run", examples / "examples/tour/main.go")

    # Each fragment is compiled as the body of a function.
    program, *fragments = re.findall(r"```go\n(.*?)```", (examples / "README.md").read_text(), re.DOTALL)
    bodies = [text if text.startswith("return") else f"{text}return nil\n" for text in fragments]
    functions = [f"func _(ctx context.Context, client *kvfleet.Client) error {{\n{body}}}\n" for body in bodies]
    (tmp_path / "main.go").write_text("\n".join([program, *functions]))
    assert go("run", tmp_path / "main.go") == "hello\n"
