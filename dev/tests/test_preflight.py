"""dev/preflight names what is missing, with its remedy, before anything is built."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
NOBODY = 65534


@pytest.fixture
def checkout():
    """A copy of the script that any user can read, with a PATH of only the programs that the script itself uses."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o777)
        for folder in ("dev", "bin"):
            (directory / folder).mkdir()
        for script in ("preflight", "env.sh"):
            shutil.copy(ROOT / "dev" / script, directory / "dev")
        for program in ("bash", "dirname", "id", "df", "du", "awk", "cut", "timeout", "uname"):
            (directory / "bin" / program).symlink_to(shutil.which(program))
        yield directory


def preflight(checkout, *needs, **variables):
    """Runs the script without root. Returns its exit status and its error lines."""
    environment = {"PATH": str(checkout / "bin"), "HOME": str(checkout), **variables}
    user = NOBODY if os.geteuid() == 0 else None
    result = subprocess.run([checkout / "dev/preflight", *needs], env=environment, user=user, check=False, capture_output=True, text=True)
    return result.returncode, result.stderr.splitlines()


def test_every_missing_tool_is_named_once_with_its_remedy(checkout):
    status, errors = preflight(checkout, "rust", "python", "verify")
    assert status == 1
    assert [error.split()[1] for error in errors] == ["cc", "cargo", "python3", "flock", "c++", "go", "npm", "git"]
    assert all(": install " in error for error in errors), errors


@pytest.mark.parametrize(("need", "remedy"), [("cluster", "start Docker, or run this as root"), ("faults", "run this as root")])
def test_missing_root_is_named(checkout, need, remedy):
    status, errors = preflight(checkout, need)
    assert status == 1
    assert any(remedy in error and "make test" in error for error in errors), errors


def test_an_nginx_in_the_tool_cache_is_enough(checkout):
    (checkout / "cache/bin").mkdir(parents=True)
    (checkout / "cache/bin/nginx").symlink_to(shutil.which("true"))
    assert preflight(checkout, "nginx", KIND_CACHE=str(checkout / "cache")) == (0, [])


def test_the_backup_tests_need_go_only_to_build_their_tools(checkout):
    def missing():
        return [error.split()[1] for error in preflight(checkout, "backup", KIND_CACHE=str(checkout / "cache"))[1]]

    assert missing() == ["zstd", "jq", "flock", "go"]
    (checkout / "cache/backup").mkdir(parents=True)
    (checkout / "cache/backup/versitygw").symlink_to(shutil.which("true"))
    assert missing() == ["zstd", "jq", "flock"]


def test_a_disk_that_is_too_full_is_named(checkout):
    status, errors = preflight(checkout, "disk=1000000000")
    assert status == 1
    assert f"the disk of {checkout}/target has " in errors[0] and "set CARGO_TARGET_DIR" in errors[0]


def test_a_target_directory_of_another_user_is_named(checkout):
    (checkout / "target").mkdir(mode=0o555)
    status, errors = preflight(checkout, "disk=1")
    assert status == 1
    assert "target is not writable" in errors[0]


def test_an_unusable_temporary_directory_is_named(checkout):
    status, errors = preflight(checkout, "disk=1", TMPDIR="/proc")
    assert status == 1
    assert errors[-1].startswith("error: /proc has 0 MiB free") and "set TMPDIR" in errors[-1]


def test_a_go_that_rejects_the_module_is_named(checkout):
    (checkout / "bin/go").symlink_to(shutil.which("false"))
    _, errors = preflight(checkout, "verify")
    assert any("go is too old" in error and "install Go" in error for error in errors), errors


def test_a_failed_download_of_crates_is_named(tmp_path):
    environment = {**os.environ, "CARGO_HOME": str(tmp_path), "CARGO_NET_OFFLINE": "true"}
    result = subprocess.run([ROOT / "dev/preflight", "rust"], env=environment, check=False, capture_output=True, text=True)
    assert result.returncode == 1
    assert "the download of the crates did not finish" in result.stderr and "run the same command again" in result.stderr
