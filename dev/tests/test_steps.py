"""dev/steps fails when any of its targets fails, also one that runs beside another."""

import shutil
import subprocess
from pathlib import Path

import pytest

DEV = Path(__file__).resolve().parents[1]


@pytest.mark.parametrize(
    ("steps", "passes"), [("good good", True), ("good+good", True), ("bad good", False), ("good+bad", False), ("bad+good", False)]
)
def test_a_failed_target_ends_the_run(tmp_path, steps, passes):
    (tmp_path / "dev").mkdir()
    for script in ("steps", "beside"):
        shutil.copy(DEV / script, tmp_path / "dev")
    (tmp_path / "Makefile").write_text("good:\n\ttrue\nbad:\n\tfalse\nlast:\n\ttouch reached\n")
    command = [tmp_path / "dev/steps", *steps.split(), "last"]
    result = subprocess.run(command, env={"PATH": "/usr/bin:/bin"}, check=False, capture_output=True, text=True)
    assert (result.returncode == 0, (tmp_path / "reached").exists(), "FAILED" not in result.stdout) == (passes,) * 3
