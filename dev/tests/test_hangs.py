"""A test that hangs fails its run. Both tests shorten the timeout of the real settings."""

import os
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run(directory, *command, **variables):
    return subprocess.run(command, cwd=directory, env=os.environ | variables, check=False, capture_output=True, text=True, timeout=600)


def test_rust_test_that_hangs_fails(tmp_path):
    (tmp_path / "src").mkdir()
    (tmp_path / "src/lib.rs").write_text("#[test] fn waits() { std::thread::sleep(std::time::Duration::from_secs(60)); }")
    (tmp_path / "Cargo.toml").write_text('[package]\nname = "stuck"\nedition = "2024"\n[workspace]\n')
    shutil.copy(ROOT / "rust-toolchain.toml", tmp_path)
    default_profile = (ROOT / ".config/nextest.toml").read_text().partition("[profile.full]")[0]
    (tmp_path / "nextest.toml").write_text(default_profile.replace('period = "120s"', 'period = "100ms"'))

    nextest = run(ROOT, "dev/tool", "cargo-nextest").stdout.strip()
    result = run(tmp_path, nextest, "nextest", "run", "--config-file=nextest.toml", CARGO_TARGET_DIR=str(tmp_path / "target"))
    assert result.returncode == 100 and "TIMEOUT" in result.stderr, result.stderr


def test_python_test_that_hangs_in_a_worker_fails_with_its_stack(tmp_path):
    (tmp_path / "test_stuck.py").write_text("import time\ndef test_waits(): time.sleep(60)\n")
    result = run(tmp_path, ROOT / "dev/pytest", "-o", "faulthandler_timeout=1", "--numprocesses=1", tmp_path)
    assert result.returncode == 1
    assert "most recent call first" in result.stderr and "test_waits" in result.stdout
