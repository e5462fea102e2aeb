import subprocess

import pytest
from backups.bucket import CREDENTIALS, Bucket
from backups.site import Site
from harness.programs import ROOT


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path / "site", tmp_path / "repository") as started:
        yield started


@pytest.fixture
def bucket(site):
    """Moves the repository of `site` into a bucket."""
    with Bucket().serving() as server:
        site.repository, site.store_flags, site.variables = "s3://backups", [f"--s3-endpoint={server.url}"], CREDENTIALS
        yield server


@pytest.fixture(scope="session")
def shifted(tmp_path_factory):
    """Returns the variables that shift a program's clock by some seconds."""
    library = tmp_path_factory.mktemp("clock") / "shifted_clock.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "tests/compat/tests/shifted_clock.c"], check=True)
    return lambda seconds: {"LD_PRELOAD": str(library), "KVFLEET_CLOCK_SHIFT": str(seconds)}
