"""One switch sets the size of a test run."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def make(*arguments, **variables):
    inherited = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "SIZE", "KVFLEET_SIZE")}
    return subprocess.run(["make", *arguments], cwd=ROOT, env=inherited | variables, check=False, capture_output=True, text=True)


@pytest.fixture
def sizes(tmp_path):
    """Returns the sizes that the commands of a target get. Of these commands, only nested calls of make run."""
    shell = tmp_path / "shell"
    shell.write_text('#!/bin/bash\ncase ${!#} in make\\ * | sed\\ * | awk\\ * | uname\\ *) exec bash "$@" ;; *) echo "$KVFLEET_SIZE" ;; esac\n')
    shell.chmod(0o755)
    return lambda command, variables: set(make("--silent", f"SHELL={shell}", *command.split(), **variables).stdout.split())


@pytest.mark.parametrize(
    ("command", "variables", "size"),
    [
        ("test", {}, "quick"),
        ("test SIZE=full", {}, "full"),
        ("test", {"SIZE": "full"}, "full"),
        ("test", {"SIZE": "/usr/bin/x86_64-linux-gnu-size"}, "quick"),
        ("test", {"KVFLEET_SIZE": "full"}, "full"),
        ("test SIZE=quick", {"KVFLEET_SIZE": "full"}, "quick"),
        ("t", {}, "full"),
        ("t SIZE=quick", {}, "quick"),
        ("test-mutations", {}, "full"),
        ("bench", {}, "full"),
    ],
)
def test_commands_get_the_requested_size(sizes, command, variables, size):
    assert sizes(command, variables) == {size}


@pytest.mark.parametrize("setting", ["SIZE=huge", "SIZE=quick full", "KVFLEET_SIZE=1"])
def test_unknown_size_is_refused(setting):
    for result in make("help", setting), make("help", **dict([setting.split("=")])):
        assert result.returncode == 2
        assert "use SIZE=quick or SIZE=full" in result.stderr


@pytest.mark.parametrize("target", ["test-rust", "test-python", "test-fleet", "test-api", "faults", "upgrade", "test-interop"])
def test_only_a_quick_run_leaves_out_the_slow_tests(target):
    quick, full = (make("--dry-run", target, f"SIZE={size}").stdout for size in ("quick", "full"))
    assert "--include-ignored" not in quick and "--profile full" not in quick and "not slow" not in full
    assert "not slow" in quick or "--include-ignored" in full or "--run-ignored all" in full
