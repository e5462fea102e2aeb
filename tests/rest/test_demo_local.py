"""The script of `make demo-local`: a write survives its leader, and the run leaves no file behind."""

import os
import re
import subprocess

import pytest
from harness.programs import ROOT

pytestmark = pytest.mark.interop


def demo(tmp_path, **variables):
    environment = {**os.environ, "TMPDIR": str(tmp_path), **variables}
    return subprocess.run([ROOT / "dev/demo-local"], env=environment, check=False, capture_output=True, text=True, timeout=180)


def test_a_survivor_returns_the_write_of_the_killed_leader(tmp_path):
    result = demo(tmp_path)
    assert result.returncode == 0, result.stderr
    killed = re.search(r"Killed the leader, (\w),", result.stdout)[1]
    survivor, value = re.search(r"GET greeting through (\w): (.*)", result.stdout).groups()
    assert survivor != killed and value.startswith("hello from ")
    assert list(tmp_path.iterdir()) == []


def test_members_that_cannot_start_fail_the_demo(tmp_path):
    result = demo(tmp_path, KVNODE="false")
    assert result.returncode == 1
    assert "starting the members did not succeed" in result.stderr
    assert list(tmp_path.iterdir()) == []
