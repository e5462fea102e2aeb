"""dev/steps reports the failure and the CPU time of each target, also of one that runs beside another."""

import re
import shutil
import subprocess
import sys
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
        "panic": r"@printf 'thread main panicked at a.rs:1:\nno leader\n'; false",
        "nested": "dev/steps python",
        "python": "@echo FAILED test_scan.py::test_page; false",
        "busy": f"{sys.executable} -c 'from time import process_time as cpu; any(cpu() > 2.2 for _ in iter(int, 1))'; touch done",
        "idle": "@until [ -e done ]; do sleep 0.5; done; echo waited >&2",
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


def test_keep_going_repeats_the_message_of_a_panic(tmp_path):
    assert run(tmp_path, "--keep-going", "panic").stderr.endswith("  make panic\n      thread main panicked at a.rs:1:\n      no leader\n")


def test_cpu_time_of_a_target_excludes_waiting_and_concurrent_targets(tmp_path):
    result = run(tmp_path, "idle+busy,good")
    seconds = dict(re.findall(r"^== (\w+) +\d+ s +(\d+) s CPU$", result.stdout, re.MULTILINE))
    assert int(seconds["busy"]) >= 1
    assert (seconds["idle"], seconds["good"], result.stderr) == ("0", "0", "waited\n")
