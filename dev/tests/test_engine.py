"""On Linux, the cluster uses Docker whenever its daemon can get the node image. A stand-in replaces Docker and the cluster's tools."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def run(tmp_path):
    """Runs a shell command as the user with this ID. Returns its output and the calls of the stand-ins."""
    for name in ("docker", "podman", "kind", "kubectl", "helm"):
        (tmp_path / name).symlink_to(ROOT / "dev/tests/macos/stand-in")
    (tmp_path / "calls").touch()

    def run(command, user, **variables):
        (tmp_path / "id").write_text(f"#!/bin/sh\necho {user}\n")
        (tmp_path / "id").chmod(0o755)
        environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "TOOLS": os.defpath, "KIND_CACHE": tmp_path / "cache", "CALLS": tmp_path / "calls"}
        output = subprocess.check_output(["bash", "-ec", command], cwd=ROOT, env=environment | variables, text=True)
        return output.strip(), (tmp_path / "calls").read_text()

    return run


@pytest.mark.parametrize(
    ("user", "variables", "engine"),
    [
        (0, {}, "docker"),
        (0, {"PULL_FAILS": "yes"}, "podman"),
        (0, {"DOCKER_STOPPED": "yes"}, "podman"),
        (1000, {"PULL_FAILS": "yes"}, "docker"),
    ],
)
def test_daemon_decides_when_the_client_cannot_reach_the_registry(run, user, variables, engine):
    assert run(". dev/cluster/env; choose_engine; echo $engine", user, **variables)[0] == engine


def test_deleting_a_cluster_downloads_nothing(run):
    _, calls = run("dev/cluster/down", 0)
    assert "kind delete cluster" in calls
    assert "docker pull" not in calls


@pytest.mark.parametrize(("version", "usable"), [("0.9.0", "no"), ("0.26.0", "no"), ("0.27.0", "yes"), ("1.0.0-alpha", "yes"), ("?", "no")])
def test_kind_must_be_0_27_or_newer(run, version, usable):
    assert run("dev/cluster/kind-is-usable && echo yes || echo no", 0, KIND_VERSION=version)[0] == usable
