"""A test that hangs fails its run, and a run that is terminated does not report success."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def checkout(directory, copied, written):
    for name in [*copied, *written]:
        (directory / name).parent.mkdir(exist_ok=True)
    for name in copied:
        shutil.copy(ROOT / name, directory / name)
    for name, text in written.items():
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)


def run(directory, *command, **variables):
    environment = {**os.environ, "KVFLEET_TEST_TIMEOUT": "1", **variables}
    return subprocess.run(command, cwd=directory, env=environment, check=False, capture_output=True, text=True, timeout=200)


def test_rust_test_that_hangs_fails(tmp_path):
    crate = {
        "Cargo.toml": '[package]\nname = "stuck"\nedition = "2024"\n[workspace]\n',
        "src/lib.rs": "#[test] fn waits() { std::thread::sleep(std::time::Duration::from_secs(20)); }",
    }
    checkout(tmp_path, ["dev/cargo", "dev/env.sh", "rust-toolchain.toml"], crate)
    run(tmp_path, "cargo", "generate-lockfile", "--offline").check_returncode()
    result = run(tmp_path, "dev/cargo", "test", "--lib", CARGO_TARGET_DIR=str(tmp_path / "target"))
    assert result.returncode == 124, result.stderr
    assert "out/stuck-" in result.stderr


def test_python_test_that_hangs_fails_with_its_stack(tmp_path):
    (tmp_path / "test_stuck.py").write_text("import time\ndef test_waits(): time.sleep(20)\n")
    result = run(tmp_path, ROOT / "dev/pytest", tmp_path)
    assert result.returncode == 1
    assert "Timeout" in result.stderr and "most recent call first" in result.stderr


def run_ci(tmp_path, steps):
    scripts = {"dev/preflight": "true", "dev/steps": "true", "dev/in-memory": steps, "bin/rsync": "true"}
    source = tmp_path / "kvfleet-ci/source"
    source.mkdir(parents=True)
    checkout(source, [".ci/run", "dev/beside"], {name: f"#!/bin/sh\n{text}\n" for name, text in scripts.items()})
    variables = {"KVFLEET_CI_STARTED": "1", "XDG_CACHE_HOME": str(tmp_path), "PATH": f"{source}/bin:/usr/bin:/bin"}
    return run(source, "bash", "-c", "CI_PID=$$ exec bash .ci/run", **variables)


@pytest.mark.parametrize(("steps", "status"), [("true", 0), ("false", 1), ("kill -TERM $$", 143), ("kill -TERM $CI_PID", 143)])
def test_ci_passes_only_if_its_steps_end_with_success(tmp_path, steps, status):
    result = run_ci(tmp_path, steps)
    assert (result.returncode, "passed" in result.stdout) == (status, status == 0)


def test_ci_runs_its_steps_in_a_new_process_session_at_the_same_priority(tmp_path):
    result = run_ci(tmp_path, "cut -d ' ' -f 6,19 /proc/self/stat")
    session, niceness = map(int, result.stdout.splitlines()[0].split())
    assert session not in (0, os.getsid(0))
    assert niceness == os.nice(0)


@pytest.mark.parametrize("script", ["dev/preflight", "dev/pytest"])
def test_timeout_with_a_unit_is_refused(script):
    result = run(ROOT, script, KVFLEET_TEST_TIMEOUT="10m")
    assert (result.returncode, result.stderr) == (1, 'error: KVFLEET_TEST_TIMEOUT is "10m": use whole seconds, or 0 for no timeout\n')
