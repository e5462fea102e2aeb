"""Fixtures that several suites share. pytest.ini loads this module as a plugin."""

import pytest

from harness import manuals, preload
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
def shifted():
    """Returns the variables that shift a program's clock by some seconds."""
    return lambda seconds: {"LD_PRELOAD": str(preload.library("shifted_clock")), "KVFLEET_CLOCK_SHIFT": str(seconds)}
