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
        ("test", {"KVFLEET_SIZE": "long"}, "long"),
        ("test SIZE=quick", {"KVFLEET_SIZE": "long"}, "quick"),
        ("t", {}, "full"),
        ("t SIZE=quick", {}, "quick"),
        ("test-mutations", {}, "full"),
        ("bench NAME=limits", {}, "full"),
        ("test-all", {}, "full"),
        ("test-all SIZE=quick", {}, "full"),
        ("faults SIZE=long", {}, "long"),
    ],
)
def test_commands_get_the_requested_size(sizes, command, variables, size):
    assert sizes(command, variables) == {size}


@pytest.mark.parametrize("setting", ["SIZE=huge", "SIZE=quick full", "KVFLEET_SIZE=1"])
def test_unknown_size_is_refused(setting):
    for result in make("help", setting), make("help", **dict([setting.split("=")])):
        assert result.returncode == 2
        assert "use SIZE=quick, SIZE=full or SIZE=long" in result.stderr


@pytest.mark.parametrize("target", ["faults", "upgrade"])
def test_only_a_long_run_has_release_builds_and_wall_clock_limits(target):
    full, long = (make("--dry-run", target, f"SIZE={size}").stdout for size in ("full", "long"))
    for setting in ["/release/kvnode", "KVFLEET_ENFORCE_LIMITS=1"]:
        assert setting in long and setting not in full
