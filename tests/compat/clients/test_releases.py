"""Programs of every release work with today's member, and today's Rust client with the members of every release."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from harness import member as members
from harness.group import Group
from harness.parts import MAX_JOINED, elements, exported, in_parts, post
from harness.programs import RELEASES, output

HIGHEST_RATE = {"requestsPerSecond": 1_000_000, "burst": 1_000_000, "bytesPerSecond": None}


def selected(versions):
    return versions[-1:] if os.environ.get("KVFLEET_SIZE") == "quick" else versions


#: The releases whose client programs are built and run.
VERSIONS = selected(list(RELEASES))


@pytest.fixture(scope="session")
def programs():
    return Path(output("tests/compat/clients/build", *VERSIONS))


def run(programs, version, variant, kvnode, directory):
    """Runs a client program against a new member. Returns the limits of `acme` afterwards, as a plain REST program reads them."""
    with Group(directory, grant=None, program=kvnode).running() as group:
        arguments = [group.endpoint(), group.token(), f"127.0.0.1:{group.members[0].admin}", group.certs, group.cluster_id]
        subprocess.run([programs / f"client-{version.replace('.', '_')}-{variant}", *arguments], check=True, timeout=300)
        return group.request("GET", "usage").json()["limits"]


@pytest.mark.parametrize("variant", ["release", "current"])
@pytest.mark.parametrize("version", VERSIONS)
def test_rust_program_works_with_todays_member(programs, tmp_path, version, variant):
    assert run(programs, version, variant, members.program(tmp_path), tmp_path)["rateLimit"] == HIGHEST_RATE


@pytest.mark.parametrize("version", [version for version in VERSIONS if version != "0.1.0"])
def test_python_client_passes_its_own_scenarios_with_todays_member(tmp_path, version):
    # After 0.3.0, a release's fixtures are in its harness.
    paths = output("git", "ls-tree", "--name-only", RELEASES[version], "clients", "tests").split()
    output("git", "archive", f"--output={tmp_path}/clients.tar", RELEASES[version], *paths)
    output("tar", "--extract", f"--file={tmp_path}/clients.tar", f"--directory={tmp_path}")
    tests, source = tmp_path / "clients/tests", tmp_path / "clients/python/src"
    # A corrected result: the changelog names it.
    scenarios = tmp_path / "clients/conformance/changes.yaml"
    scenarios.write_text(scenarios.read_text().replace("unsupported-patch, status: 415, pointer", "conflict, status: 409, pointer"))
    environment = os.environ | {"PYTHONPATH": f"{tests}:{source}:{tmp_path}/tests/harness/python"}
    plugins = ["-p", "harness.fixtures"] if "tests" in paths else []
    imported = subprocess.check_output([sys.executable, "-c", "import kvfleet; print(kvfleet.__file__)"], env=environment, text=True)
    assert imported.startswith(str(source))
    subprocess.run([sys.executable, "-m", "pytest", "--quiet", *plugins, "test_conformance.py"], cwd=tests, env=environment, check=True)


@pytest.mark.parametrize("version", selected(["0.2.0", "0.3.0", "0.4.0"]))
def test_python_client_without_parts_fails_at_a_large_collection(tmp_path, version):
    output("git", "archive", "--format=zip", f"--output={tmp_path}/client.zip", f"{RELEASES[version]}:clients/python/src")
    copy = "import sys; from kvfleet import Client; Client(*sys.argv[3:]).import_records(Client(*sys.argv[1:3]).export_records())"
    with Group(tmp_path / "group", [{"name": "acme"}, {"name": "copy"}]) as group:
        assert post(group, [*in_parts("jobs", "list", elements(MAX_JOINED + 1)), {"key": "later", "value": ""}]).is_success
        command = [sys.executable, "-c", copy, group.endpoint(), group.token(), group.endpoint("copy"), group.token("copy")]
        done = subprocess.run(command, env={"PYTHONPATH": f"{tmp_path}/client.zip"}, capture_output=True, text=True, check=False)
        assert (done.returncode, "part_of" in done.stderr, exported(group, "copy")[0]) == (1, True, {}), done.stderr[-500:]


@pytest.mark.parametrize("version", VERSIONS)
def test_todays_rust_client_works_with_an_earlier_member(programs, tmp_path, version):
    built = os.environ.get("KVNODE_RELEASES")
    kvnode = f"{built}/kvnode-{version}" if built else output("dev/before", RELEASES[version])
    for written_for in VERSIONS[: VERSIONS.index(version) + 1]:
        limits = run(programs, written_for, "current", [kvnode], tmp_path / written_for)
        if written_for == "0.1.0":
            # That program puts the default limits.
            assert limits.get("rateLimit") == (None if version == "0.1.0" else HIGHEST_RATE)
