"""The targets for macOS use only its bash, make and tools. Stand-ins replace Docker, the compilers and the cluster.

On macOS, the scripts run with the real programs. On Linux, wrappers refuse GNU options, and the tests look for newer bash and make syntax.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SUPPORT = ROOT / "dev/tests/macos"
# Not seq, which counts downwards on macOS: `seq 0` prints two numbers.
TOOLS = (
    *("awk", "basename", "cat", "cp", "cut", "dirname", "find", "grep", "id", "install", "mkdir", "mktemp", "mv"),
    *("rm", "sed", "shasum", "sort", "tail", "tee", "tr", "uname", "wc", "xargs"),
)
STAND_INS = ("cargo", "cc", "curl", "df", "docker", "go", "helm", "kind", "kubectl")
IMAGES = ("operator", "node", "backup")

NEWER_BASH = {
    "an associative array or a name reference": r"\b(declare|local) -\w*[Agln]",
    "a case conversion or a transformation": r"\$\{\w+(\[.\])?(,|\^|@\w)",
    "a negative index or length": r"\$\{\w+(\[-|:\d+:-)",
    "a builtin or a variable": r"\b(mapfile|readarray|coproc|wait -n|globstar|lastpipe|inherit_errexit|EPOCH\w+|BASHPID)\b|\[\[? -v ",
    "an operator": r"&>>| \|& |;;?&|\{\w+\}[<>]",
    "an extended pattern": r"\[\[.* [!=]?= \S*[+@!?*]\(",
    "a case pattern in a command substitution": r"\$\(\s*case ",
}
NEWER_MAKE = r"\b(export override|override export|private|undefine)\b|^\S+ *(!=|::=)|\.ONESHELL|\.RECIPEPREFIX|\$\((file|let|intcmp) "


class Mac:
    """A home directory, and a PATH with only the programs of a Mac."""

    def __init__(self, home):
        self.home = home
        self.bin = home / "bin"
        self.bin.mkdir()
        is_macos = sys.platform == "darwin"
        tools = "/usr/bin:/bin" if is_macos else os.environ["PATH"]
        (self.bin / "bash").symlink_to(shutil.which("bash", path=tools))
        for name in ("make", *TOOLS):
            if is_macos or name == "make":
                # Some of Apple's programs are launchers that depend on their own path, so a link would not work.
                (self.bin / name).write_text(f'#!/bin/sh\nexec "{shutil.which(name, path=tools)}" "$@"\n')
                (self.bin / name).chmod(0o755)
            else:
                (self.bin / name).symlink_to(SUPPORT / "bsd-tool")
        for name in STAND_INS:
            (self.bin / name).symlink_to(SUPPORT / "stand-in")

        files = {name: home / name.lower() for name in ("CALLS", "SCRIPTS", "VIOLATIONS")}
        for file in files.values():
            file.touch()
        self.environment = {
            "PATH": f"{self.bin}:/Applications/Some Editor.app/bin",
            "HOME": home,
            "TOOLS": tools,
            "KIND_CACHE": home / "cache",
            "CARGO_TARGET_DIR": home / "target",
            **files,
        }
        if not is_macos:
            self.environment["BASH_ENV"] = SUPPORT / "bash-env.sh"

    def uninstall(self, *names):
        for name in names:
            (self.bin / name).unlink()

    def make(self, *arguments, status=0, **variables):
        # make 3.81 ignores .SHELLFLAGS.
        command = [self.bin / "make", ".SHELLFLAGS=-c", *arguments]
        result = subprocess.run(command, cwd=ROOT, env=self.environment | variables, capture_output=True, text=True, check=False)
        assert result.returncode == status, result.stdout + result.stderr
        assert "command not found" not in result.stderr
        assert (self.home / "violations").read_text() == ""
        for script in set((self.home / "scripts").read_text().splitlines()) - {""}:
            assert_is_bash_3_2(ROOT / script)
        return result

    def calls(self, prefix=""):
        return [call for call in (self.home / "calls").read_text().splitlines() if call.startswith(prefix)]


def assert_is_bash_3_2(script):
    code = re.sub(r"^\s*#.*", "", script.read_text(), flags=re.MULTILINE)
    for feature, pattern in NEWER_BASH.items():
        found = re.search(pattern, code)
        assert not found, f"{script} has {feature} that bash 3.2 does not support: {found.group()}"


@pytest.fixture
def mac(tmp_path):
    return Mac(tmp_path)


def test_demo_builds_images_in_a_container_and_tools_on_the_host(mac):
    mac.uninstall("kubectl", "helm")
    (mac.bin / "micromamba").symlink_to(SUPPORT / "stand-in")
    output = mac.make("demo", KIND_VERSION="0.26.0").stdout

    assert "GET greeting: hello from acme" in output
    assert "not optimized" not in output
    assert [call.split("/")[-1] for call in mac.calls("go build")] == ["kind", "kubectl", "helm"]
    assert mac.calls("created by") == [f"created by {mac.home}/cache/tools/kind"]
    assert mac.calls("- role: control-plane") and not mac.calls("- {role: worker")
    assert [call.split()[-1] for call in mac.calls("cargo build")] == ["kubectl-kv"]
    for image, call in zip(IMAGES, mac.calls("docker build "), strict=True):
        assert f"--file Containerfile --target {image} " in call
        assert "--platform" not in call
    assert len(mac.calls("kind load image-archive")) == len(IMAGES)
    assert "architectures={arm64}" in mac.calls("helm upgrade")[0]


def test_cluster_needs_no_go_if_its_tools_are_installed(mac):
    mac.uninstall("go")
    mac.make("cluster-up", "cluster-down", "WORKERS=2")
    assert len(mac.calls("- {role: worker")) == 2
    assert mac.calls("kind delete") == ["kind delete cluster --name kvfleet"]


def test_push_needs_only_docker(mac):
    mac.uninstall("cargo", "cc", "go", "helm", "kind", "kubectl")
    output = mac.make("push", "REGISTRY=docker.io/team", "PLATFORM=linux/amd64", "TAG=1").stdout
    assert output.startswith("helm install kvfleet ")
    assert ["--platform linux/amd64" in call for call in mac.calls("docker build ")] == [True] * len(IMAGES)
    assert mac.calls("docker push") == [f"docker push docker.io/team/kvfleet-{image}:1" for image in IMAGES]


def test_cli_is_built_on_the_host(mac):
    mac.make("cli", "BIN=~/plugins")
    assert os.access(mac.home / "plugins/kubectl-kv", os.X_OK)
    assert mac.calls() == ["cargo build --locked --release -p kvfleet-cli", "kubectl-kv completion install"]


def test_missing_programs_are_named_with_the_remedy_for_macos(mac):
    mac.uninstall("cc", "go")
    errors = mac.make("demo", status=2, DOCKER_STOPPED="yes", KIND_VERSION="0.26.0").stderr
    for remedy in ("xcode-select --install", "brew install --cask docker-desktop", "kind 0.27 or newer", "brew install kind"):
        assert remedy in errors
    assert not re.search("apt-get|flock|root", errors)


@pytest.mark.parametrize("targets", ["test", "verify", "demo smoke", "bench"])
def test_other_targets_stop_at_once_and_name_those_that_work(mac, targets):
    assert "These targets work on macOS: demo demo-local " in mac.make(*targets.split(), status=2).stderr
    assert mac.calls() == []


def test_help_lists_only_the_targets_that_work(mac):
    listed = re.findall(r"^  (\S+)  +\w", mac.make().stdout, re.MULTILINE)
    assert {"demo", "demo-local", "push", "cli", "cluster-down"} <= set(listed)
    assert "test" not in listed


def test_makefile_and_local_demo_have_no_newer_syntax():
    assert not re.search(NEWER_MAKE, (ROOT / "Makefile").read_text(), re.MULTILINE)
    for script in ("dev/demo-local", "dev/cluster/uninstall"):
        assert_is_bash_3_2(ROOT / script)
