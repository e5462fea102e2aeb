"""The public surface of this version contains that of every release."""

import pytest
from compat.tests import surface
from harness.programs import RELEASES, ROOT, built


@pytest.fixture(scope="module")
def current():
    return set(surface.of(ROOT, built("kvnode")))


@pytest.mark.parametrize("release", RELEASES)
def test_nothing_of_a_release_is_missing(release, current):
    released = (ROOT / "tests/compat" / release / "surface.txt").read_text().splitlines()
    assert {item.split()[0] for item in released} >= {"route", "parameter", "header", "flag", "crd", "value", "metric", "error"}
    missing = [item for item in released if item not in current]
    assert not missing, f"{release} had these, so they must stay:\n" + "\n".join(missing)
