"""dev/steps fails when any of its targets fails, also one that runs beside another."""

import shutil
import subprocess
from pathlib import Path

import pytest

DEV = Path(__file__).resolve().parents[1]


def run(directory, *steps):
    (directory / "dev").mkdir()
    for script in ("steps", "beside"):
        shutil.copy(DEV / script, directory / "dev")
    recipes = {
        "good": "true",
        "bad": r"@printf 'failures:\n    raft::election\n\n'; false",
        "nested": "dev/steps python",
        "python": "@echo FAILED test_scan.py::test_page; false",
        "last": "touch reached",
    }
    (directory / "Makefile").write_text("".join(f"{target}:\n\t{recipe}\n" for target, recipe in recipes.items()))
    return subprocess.run([directory / "dev/steps", *steps], env={"PATH": "/usr/bin:/bin"}, check=False, capture_output=True, text=True)


@pytest.mark.parametrize("steps", ["good good", "good+good", "--keep-going good", "bad good", "good+bad", "bad+good", "good+good+bad,good"])
def test_a_failed_target_ends_the_run(tmp_path, steps):
    result = run(tmp_path, *steps.split(), "last")
    assert (result.returncode == 0, (tmp_path / "reached").exists(), "FAILED" not in result.stdout) == ("bad" not in steps,) * 3


def test_keep_going_runs_every_target_and_lists_the_failures_last(tmp_path):
    result = run(tmp_path, "--keep-going", "bad+good", "good+nested,last")
    assert (result.returncode, (tmp_path / "reached").exists()) == (1, True)
    assert result.stderr.endswith("Failed:\n  make bad\n    raft::election\n  make nested\n    test_scan.py::test_page\n")
