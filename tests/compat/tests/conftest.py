import json
import subprocess
import time

import pytest
from harness.programs import ROOT


@pytest.fixture
def unpack(release, tmp_path, monkeypatch, shifted):
    """Extracts an archive of the release, and sets the clock of later programs to the time of its recording."""

    def unpack(name):
        recorded = json.loads((ROOT / "tests/compat" / release / f"{name}.json").read_text())
        subprocess.run(["tar", "-xzf", ROOT / "tests/compat" / release / f"{name}.tar.gz"], cwd=tmp_path, check=True)
        for variable, value in shifted(recorded["recordedAt"] + 1 - int(time.time())).items():
            monkeypatch.setenv(variable, value)
        return recorded

    return unpack
