"""dev/in-memory uses /dev/shm if enough of it is free, and leaves nothing there."""

import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[1] / "in-memory"


def temporary_directory(directory, free_gib, **variables):
    """Returns the TMPDIR of a command that fails, on a machine whose memory and mounts the scripts in `directory` describe."""
    for name, text in {"awk": f"echo {free_gib << 20}", "grep": "false"}.items():
        (directory / name).write_text(f"#!/bin/sh\n{text}\n")
        (directory / name).chmod(0o755)
    command = [SCRIPT, "sh", "-c", 'touch "${TMPDIR:-.}/data" && printf %s "$TMPDIR" && exit 3']
    environment = {"PATH": f"{directory}:/usr/bin:/bin", **variables}
    result = subprocess.run(command, cwd=directory, env=environment, check=False, capture_output=True, text=True)
    assert result.returncode == 3, result.stderr
    return result.stdout


def test_directory_is_removed_after_a_failure(tmp_path):
    used = Path(temporary_directory(tmp_path, 8))
    assert (used.parent, used.exists()) == (Path("/dev/shm"), False)


@pytest.mark.parametrize(("free_gib", "variables"), [(7, {}), (8, {"KVFLEET_SIZE": "full"}), (8, {"TMPDIR": "."})])
def test_disk_is_used_with_little_memory_or_on_request(tmp_path, free_gib, variables):
    assert temporary_directory(tmp_path, free_gib, **variables) == variables.get("TMPDIR", "")
    assert (tmp_path / "data").exists()
