"""Programs of every release work with today's member, and today's Rust client with the members of every release."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

import member as members
from member import ROOT

#: Version and commit, oldest first.
RELEASES = dict(line.split() for line in (ROOT / "tests/compat/releases").read_text().splitlines() if not line.startswith("#"))
HIGHEST_RATE = {"requestsPerSecond": 1_000_000, "burst": 1_000_000, "bytesPerSecond": None}


def output(*command):
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@pytest.fixture(scope="session")
def programs():
    return Path(output("tests/compat/clients/build"))


@contextlib.contextmanager
def running(kvnode, directory):
    """Starts a member with the tenant `acme`, with flags that every release has. Yields the arguments of a client program."""
    cluster = output(*kvnode, "certs", "--out", f"{directory}/certs")
    (directory / "tenants.yaml").write_text("tenants: [{name: acme}]")
    peer, data, health, metrics, admin = (f"127.0.0.1:{port}" for port in members.free_ports(5))
    flags = [
        *("--bootstrap", "--name=a", f"--cluster-id={cluster}", f"--members=a={peer}", "--drain-delay=0s", "--disk-reserve=16Mi"),
        *(f"--peer-listen={peer}", f"--listen={data}", f"--health-listen={health}", f"--metrics-listen={metrics}"),
        *(f"--admin-listen={admin}", f"--data-dir={directory}/data", f"--tenants={directory}/tenants.yaml"),
        *(f"--tls-dir={directory}/certs", f"--token-keys={directory}/certs/jwks.json", f"--signing-key={directory}/certs/jwt.pem"),
        f"--credentials-dir={directory}/tokens",
    ]
    log = directory / "log"
    with members._running([*kvnode, *flags], log) as process:
        token = members._until(process, log, lambda: members._tokens(directory / "tokens").get("acme"))
        members._until(process, log, lambda: httpx.get(f"http://{health}/readyz", trust_env=False).is_success)
        yield [f"http://{data}/api/v1/tenants/acme", token, admin, f"{directory}/certs", cluster]


def run(programs, version, variant, arguments):
    """Runs a client program. Returns the limits of `acme` afterwards, as a plain REST program reads them."""
    subprocess.run([programs / f"client-{version.replace('.', '_')}-{variant}", *arguments], check=True, timeout=300)
    endpoint, token, *_ = arguments
    return httpx.get(f"{endpoint}/usage", headers={"authorization": f"Bearer {token}"}, trust_env=False, timeout=60).json()["limits"]


@pytest.mark.parametrize("variant", ["release", "current"])
@pytest.mark.parametrize("version", RELEASES)
def test_rust_program_works_with_todays_member(programs, tmp_path, version, variant):
    with running(members.program(tmp_path), tmp_path) as arguments:
        assert run(programs, version, variant, arguments)["rateLimit"] == HIGHEST_RATE


@pytest.mark.parametrize("version", [version for version in RELEASES if version != "0.1.0"])
def test_python_client_passes_its_own_scenarios_with_todays_member(tmp_path, version):
    output("git", "archive", f"--output={tmp_path}/clients.tar", RELEASES[version], "clients")
    output("tar", "--extract", f"--file={tmp_path}/clients.tar", f"--directory={tmp_path}")
    tests, source = tmp_path / "clients/tests", tmp_path / "clients/python/src"
    # A corrected result: the changelog names it.
    scenarios = tmp_path / "clients/conformance/changes.yaml"
    scenarios.write_text(scenarios.read_text().replace("unsupported-patch, status: 415, pointer", "conflict, status: 409, pointer"))
    environment = os.environ | {"PYTHONPATH": f"{tests}:{source}"}
    imported = subprocess.check_output([sys.executable, "-c", "import kvfleet; print(kvfleet.__file__)"], env=environment, text=True)
    assert imported.startswith(str(source))
    subprocess.run([sys.executable, "-m", "pytest", "--quiet", "test_conformance.py"], cwd=tests, env=environment, check=True)


@pytest.mark.parametrize("version", RELEASES)
def test_todays_rust_client_works_with_an_earlier_member(programs, tmp_path, version):
    built = os.environ.get("KVNODE_RELEASES")
    kvnode = f"{built}/kvnode-{version}" if built else output("dev/before", RELEASES[version])
    for written_for in list(RELEASES)[: list(RELEASES).index(version) + 1]:
        (tmp_path / written_for).mkdir()
        with running([kvnode], tmp_path / written_for) as arguments:
            limits = run(programs, written_for, "current", arguments)
            if written_for == "0.1.0":
                # That program puts the default limits.
                assert limits.get("rateLimit") == (None if version == "0.1.0" else HIGHEST_RATE)
