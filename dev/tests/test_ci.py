""".ci/run passes only if all its steps pass, and names what failed at its end."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def run_ci(tmp_path, test):
    """Runs the script with programs that do nothing, except that `make test` runs the shell command `test`."""
    scripts = dict.fromkeys(["dev/preflight", "dev/cargo", "dev/in-memory", "bin/rsync", "bin/sleep", "bin/awk"], "true")
    scripts["bin/make"] = f'[ "$1" = test ] || exit 0\n{test}'
    source = tmp_path / "kvfleet-ci/source"
    for name, text in scripts.items():
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_text(f"#!/bin/sh\n{text}\n")
        (source / name).chmod(0o755)
    (source / ".ci").mkdir()
    shutil.copy(ROOT / ".ci/run", source / ".ci")

    variables = {"KVFLEET_CI_STARTED": "1", "HOME": str(tmp_path), "XDG_CACHE_HOME": str(tmp_path), "PATH": f"{source}/bin:/usr/bin:/bin"}
    command = ["bash", "-c", "CI_PID=$$ exec bash .ci/run"]
    return subprocess.run(command, cwd=source, env=variables, check=False, capture_output=True, text=True, timeout=200)


@pytest.mark.parametrize(("test", "status"), [("true", 0), ("false", 1), ("kill -TERM $$", 1), ("kill -TERM $CI_PID", 143)])
def test_ci_passes_only_if_its_steps_end_with_success(tmp_path, test, status):
    result = run_ci(tmp_path, test)
    assert (result.returncode, "passed" in result.stdout) == (status, status == 0)


def test_later_steps_run_after_a_failure_and_the_summary_names_it(tmp_path):
    summary = run_ci(tmp_path, "echo FAILED test_scan.py::test_page; false").stdout.partition("Summary:")[2]
    assert "FAILED test_scan.py::test_page" in summary and "make smoke" in summary


def test_a_step_runs_in_a_new_process_session_at_the_same_priority(tmp_path):
    result = run_ci(tmp_path, "echo session $(cut -d ' ' -f 6,19 /proc/self/stat)")
    session, niceness = map(int, result.stdout.partition("session")[2].split()[:2])
    assert session not in (0, os.getsid(0))
    assert niceness == os.nice(0)
