"""dev/tool leaves no partial program. micromamba is optional and cannot be interrupted on demand, so a script stands in for it."""

import os
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[1] / "tool"
#: Writes half of the program and fails the first time, and all of it after that.
MICROMAMBA = """#!/bin/sh
while [ "$1" != --prefix ]; do shift; done
mkdir -p "$2/bin"
echo half > "$2/bin/cargo-deny"
[ -e "$0.ran" ] || { touch "$0.ran"; exit 1; }
echo "all of $3" > "$2/bin/cargo-deny"
"""


@pytest.fixture
def prebuilt(tmp_path):
    (tmp_path / "micromamba").write_text(MICROMAMBA)
    (tmp_path / "micromamba").chmod(0o755)

    def run(setting="", *arguments, no_tools=""):
        environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}", "PREBUILT": setting, "KIND_CACHE": tmp_path}
        environment["KVFLEET_NO_TOOLS"] = no_tools
        command = [SCRIPT, *(arguments or ["--conda", tmp_path / "bin", "package=1.2.3", "cargo-deny"])]
        return subprocess.run(command, env=environment, check=False, capture_output=True, text=True)

    return run


def test_a_second_run_completes_an_interrupted_download(prebuilt, tmp_path):
    interrupted = prebuilt()
    assert interrupted.returncode == 1
    assert "package=1.2.3 did not finish" in interrupted.stderr and "PREBUILT=no" in interrupted.stderr
    assert list((tmp_path / "bin").iterdir()) == []

    assert prebuilt().returncode == 0
    assert {file.name: file.read_text() for file in (tmp_path / "bin").iterdir()} == {"cargo-deny": "all of package==1.2.3\n"}


@pytest.mark.parametrize("setting", ["no", "No", "false", "0"])
def test_the_source_build_can_be_chosen(prebuilt, tmp_path, setting):
    assert prebuilt(setting).returncode == 3
    assert not (tmp_path / "micromamba.ran").exists()


def test_an_unknown_setting_is_named(prebuilt):
    result = prebuilt("maybe")
    assert (result.returncode, result.stderr) == (1, 'error: PREBUILT is "maybe": use yes or no\n')


def test_a_tool_is_installed_whole_and_once(prebuilt):
    interrupted, completed, repeated = (prebuilt("", "cargo-deny") for _ in range(3))
    assert (interrupted.returncode, interrupted.stdout) == (1, "")
    assert Path(completed.stdout.strip()).read_text().startswith("all of cargo-deny==")
    assert (repeated.stdout, repeated.stderr) == (completed.stdout, "")


def test_make_test_gets_no_tool(prebuilt, tmp_path):
    result = prebuilt("", "cargo-deny", no_tools="1")
    assert result.returncode == 1
    assert "make test must not need cargo-deny" in result.stderr
    assert not (tmp_path / "micromamba.ran").exists()
