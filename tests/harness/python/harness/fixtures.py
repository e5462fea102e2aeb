"""Fixtures that several suites share. pytest.ini loads this module as a plugin."""

import subprocess
from pathlib import Path

import pytest

from harness import manuals
from harness.member import with_tenants
from harness.programs import ROOT

pytest.register_assert_rewrite("access", "backups", "model")


@pytest.fixture(scope="module")
def member():
    """A member with the tenants of clients/conformance. Scenarios leave tombstones and idempotency keys, so each module gets its own."""
    with with_tenants() as started:
        yield started


@pytest.fixture(scope="module", params=[manuals.CURRENT, manuals.PREVIOUS])
def manual(request, tmp_path_factory):
    """The directory with `docs` and `clients`. A test of their examples runs twice, both times with the programs of this checkout."""
    if request.param == manuals.CURRENT:
        return ROOT
    return manuals.extract_previous(tmp_path_factory.mktemp("manual"))


@pytest.fixture(scope="session")
def shifted(tmp_path_factory):
    """Returns the variables that shift a program's clock by some seconds."""
    library = tmp_path_factory.mktemp("clock") / "shifted_clock.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("shifted_clock.c")], check=True)
    return lambda seconds: {"LD_PRELOAD": str(library), "KVFLEET_CLOCK_SHIFT": str(seconds)}
