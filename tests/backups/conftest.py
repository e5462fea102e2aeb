
import pytest
from backups.bucket import CREDENTIALS, Bucket
from backups.site import Site
from backups.standby.regions import Regions


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path / "site", tmp_path / "repository") as started:
        yield started


@pytest.fixture
def bucket(site):
    """Moves the repository of `site` into a bucket."""
    with Bucket() as server:
        site.repository, site.store_flags, site.variables = "s3://backups", [f"--s3-endpoint={server.url}"], CREDENTIALS
        yield server


@pytest.fixture
def regions(tmp_path):
    with Regions(tmp_path) as created:
        yield created
