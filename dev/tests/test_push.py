"""Tests of dev/images/push and the release version check. A stub replaces the container engine and the build."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ("bash", "awk", "dirname", "grep", "mktemp", "rm", "sed", "tee", "tr")

ENGINE_STUB = """#!/usr/bin/env bash
echo "${0##*/} $*" >> "$CALLS"
case $* in
  info) [ "${0##*/}" != "${STOPPED:-}" ] || { echo "the daemon is not running" >&2; exit 1; } ;;
  *Architecture*) echo arm64 ;;
  *Id*operator*) echo "sha256:${OPERATOR_ID:-aaaaaaaaaaaa}" ;;
  *Id*node*) echo "${NODE_ID:-bbbbbbbbbbbb}" ;;
  *Id*backup*) echo "${BACKUP_ID:-dddddddddddd}" ;;
  push*) [ -z "${PUSH_ERROR:-}" ] || { echo "$PUSH_ERROR" >&2; exit 1; } ;;
esac
"""
BUILD_STUB = """#!/usr/bin/env bash
echo "build $ENGINE" >> "$CALLS"
echo "build progress"
exit "${BUILD_STATUS:-0}"
"""


class Checkout:
    """A copy of the scripts, with a PATH that has no real container engine."""

    def __init__(self, root):
        self.root = root
        self.bin = root / "bin"
        self.log = root / "calls"
        for directory in ("bin", "dev/images", "dev/release"):
            (root / directory).mkdir(parents=True)
        for script in ("dev/images/push", "dev/release/version"):
            shutil.copy(ROOT / script, root / script)
        for tool in TOOLS:
            (self.bin / tool).symlink_to(shutil.which(tool))
        for path, text in (("bin/docker", ENGINE_STUB), ("bin/podman", ENGINE_STUB), ("dev/images/build", BUILD_STUB)):
            (root / path).write_text(text)
            (root / path).chmod(0o755)
        (root / "Cargo.toml").write_text('[workspace.package]\nversion = "1.2.3"\n\n[workspace.dependencies.a]\nversion = "9"\n')

    def run(self, script, *arguments, **variables):
        self.log.write_text("")
        environment = {"PATH": str(self.bin), "CALLS": str(self.log), **variables}
        return subprocess.run([self.root / script, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False)

    def push(self, **variables):
        return self.run("dev/images/push", **{"REGISTRY": "registry.example.com/team", **variables})

    def calls(self, prefix=""):
        return [call for call in self.log.read_text().splitlines() if call.startswith(prefix)]


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_missing_registry_is_named_before_the_build(checkout):
    result = checkout.run("dev/images/push")
    assert result.returncode == 1
    assert "REGISTRY is not set" in result.stderr
    assert "make push REGISTRY=" in result.stderr
    assert checkout.calls() == []


@pytest.mark.parametrize(
    ("variable", "value", "remedy"),
    [
        ("REGISTRY", "", "make push REGISTRY="),
        ("REGISTRY", "  ", "make push REGISTRY="),
        ("REGISTRY", "https://", "make push REGISTRY="),
        ("REGISTRY", "registry.example.com/my team", "contains a blank"),
        ("REGISTRY", "ftp://registry.example.com", "valid host[:port]"),
        ("REGISTRY", "/team", "valid host[:port]"),
        ("REGISTRY", "registry.example.com:port", "valid host[:port]"),
        ("REGISTRY", "registry.example.com:65536", "from 1 to 65535"),
        ("REGISTRY", "registry.example.com//team", "invalid path"),
        ("REGISTRY", "registry.example.com/a,b", "invalid path"),
        ("REGISTRY", "registry.example.com:5000/team:RC1", "REGISTRY=registry.example.com:5000/team TAG=RC1"),
        ("REGISTRY", "team", "REGISTRY=docker.io/team"),
        ("REGISTRY", "docker.io", "REGISTRY=docker.io/ACCOUNT"),
        ("REGISTRY", "docker.io/team/kvfleet", "REGISTRY=docker.io/ACCOUNT"),
        ("REGISTRY", "https://hub.docker.com/u/team", "REGISTRY=docker.io/ACCOUNT"),
        ("TAG", "feature/x", "letters, digits"),
        ("TAG", "1.0+build", "letters, digits"),
        ("TAG", "-rc", "do not start with"),
        ("TAG", "a b", "letters, digits"),
        ("TAG", "x" * 129, "up to 128"),
        ("ENGINE", "other", "ENGINE=docker or ENGINE=podman"),
    ],
)
def test_invalid_input_is_rejected_before_the_build(checkout, variable, value, remedy):
    result = checkout.push(**{variable: value})
    assert result.returncode == 1
    assert f"error: {variable}" in result.stderr
    assert remedy in result.stderr
    assert checkout.calls() == []


def test_password_in_registry_is_rejected_and_not_printed(checkout):
    result = checkout.push(REGISTRY="https://user:hunter2@registry.example.com")
    assert result.returncode == 1
    assert "docker login" in result.stderr
    assert "hunter2" not in result.stderr


@pytest.mark.parametrize(
    ("typed", "registry"),
    [
        ("registry.example.com", "registry.example.com"),
        ("https://registry.example.com/team", "registry.example.com/team"),
        ("oci://registry.example.com/team//", "registry.example.com/team"),
        (" HTTPS://Registry.Example.com/My-Team/ ", "registry.example.com/my-team"),
        ("http://localhost:5000/", "localhost:5000"),
        ("registry:5000/a/b_c.d", "registry:5000/a/b_c.d"),
        ("docker.io/team", "docker.io/team"),
    ],
)
def test_common_spellings_of_a_registry_are_accepted(checkout, typed, registry):
    result = checkout.push(REGISTRY=typed, TAG=" RC1 ")
    assert result.returncode == 0, result.stderr
    assert checkout.calls("docker push") == [f"docker push {registry}/kvfleet-{name}:RC1" for name in ("operator", "node", "backup")]


def test_standard_output_is_only_the_helm_command(checkout):
    (line,) = checkout.push(TAG="1").stdout.splitlines()
    assert shlex.split(line) == [
        *("helm", "install", "kvfleet", "charts/kvfleet", "--namespace", "kvfleet-system", "--create-namespace", "--wait"),
        *("--set-string", "image.repository=registry.example.com/team/kvfleet-operator,image.tag=1"),
        *("--set-string", "node.image.repository=registry.example.com/team/kvfleet-node,node.image.tag=1"),
        *("--set-string", "backup.image.repository=registry.example.com/team/kvfleet-backup,backup.image.tag=1"),
        *("--set", "architectures={arm64}"),
    ]


def test_default_tag_changes_with_any_image(checkout):
    def tag(**ids):
        return re.search(r",image\.tag=(\S+)", checkout.push(**ids).stdout).group(1)

    assert tag() == "1.2.3-aaaaaaaa-bbbbbbbb-dddddddd"
    assert len({tag(), tag(OPERATOR_ID="c" * 64), tag(NODE_ID="c" * 64), tag(BACKUP_ID="c" * 64)}) == 4


def test_podman_is_used_when_docker_is_not_running(checkout):
    assert checkout.push(STOPPED="docker").returncode == 0
    assert checkout.calls("build") == ["build podman"]
    assert len(checkout.calls("podman push")) == 3


def test_missing_engine_is_named_before_the_build(checkout):
    (checkout.bin / "podman").unlink()
    result = checkout.push(STOPPED="docker")
    assert result.returncode == 1
    assert "docker: the daemon is not running" in result.stderr
    assert "podman: not installed" in result.stderr
    assert checkout.calls("build") == []


@pytest.mark.parametrize(
    ("registry", "verified"),
    [("localhost:5000", False), ("127.0.0.1:5000/a", False), ("localhost.example.com", True), ("http://registry.example.com", True)],
)
def test_podman_skips_tls_verification_only_on_loopback(checkout, registry, verified):
    checkout.push(REGISTRY=registry, ENGINE="podman")
    assert ["--tls-verify=false" not in call for call in checkout.calls("podman push")] == [verified] * 3


def test_failed_build_pushes_nothing(checkout):
    assert checkout.push(BUILD_STATUS="1").returncode == 1
    assert checkout.calls("docker push") == []


@pytest.mark.parametrize(
    ("engine", "error", "remedy"),
    [
        ("docker", "unauthorized: authentication required", "run 'docker login registry.example.com'"),
        ("podman", "requested access to the resource is denied", "run 'podman login registry.example.com'"),
        ("docker", "x509: certificate signed by unknown authority", "/etc/docker/certs.d/registry.example.com/ca.crt"),
        ("docker", "http: server gave HTTP response to HTTPS client", "insecure-registries"),
        ("podman", "http: server gave HTTP response to HTTPS client", "registries.conf"),
        ("podman", "connect: connection refused", "is not reachable"),
        ("docker", "name unknown", "create the repositories"),
        ("docker", "unexpected status 500", "check the login"),
    ],
)
def test_failed_push_names_the_remedy(checkout, engine, error, remedy):
    result = checkout.push(ENGINE=engine, PUSH_ERROR=error)
    assert result.returncode == 1
    assert error in result.stderr
    assert remedy in result.stderr
    assert result.stdout == ""


def test_release_tag_must_match_the_workspace_version(checkout):
    assert checkout.run("dev/release/version", "v1.2.3").stdout == "1.2.3\n"
    for tag in ("v1.2.4", "1.2.3", "v1.2.3-rc.1", ""):
        result = checkout.run("dev/release/version", tag)
        assert result.returncode == 1
        assert "use the tag v1.2.3" in result.stderr


def test_default_builder_has_the_version_of_the_toolchain():
    channel = re.search(r'^channel = "(.+)"$', (ROOT / "rust-toolchain.toml").read_text(), re.MULTILINE).group(1)
    assert f"\nARG BUILDER=docker.io/library/rust:{channel}-" in (ROOT / "Containerfile").read_text()
