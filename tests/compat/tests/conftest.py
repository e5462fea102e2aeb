import functools
import json
import subprocess
import time

import pytest
from harness.programs import ROOT


@pytest.fixture(scope="session")
def extracted(tmp_path_factory):
    """Returns the directory with an archive's files. They are mostly zeros, so copying them with holes is much faster than extracting them."""

    @functools.cache
    def extract(archive):
        directory = tmp_path_factory.mktemp("extracted")
        subprocess.run(["tar", "-xzf", archive], cwd=directory, check=True)
        for file in directory.rglob("*"):
            if file.stat().st_size > 1 << 20:
                subprocess.run(["fallocate", "--dig-holes", file], check=True)
        return directory

    return extract


@pytest.fixture
def unpack(release, tmp_path, monkeypatch, shifted, extracted):
    """Extracts an archive of the release, and sets the clock of later programs to the time of its recording."""

    def unpack(name):
        recorded = json.loads((ROOT / "tests/compat" / release / f"{name}.json").read_text())
        files = extracted(ROOT / "tests/compat" / release / f"{name}.tar.gz")
        subprocess.run(["cp", "--archive", *files.iterdir(), tmp_path], check=True)
        for variable, value in shifted(recorded["recordedAt"] + 1 - int(time.time())).items():
            monkeypatch.setenv(variable, value)
        return recorded

    return unpack
