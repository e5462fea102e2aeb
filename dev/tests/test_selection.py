"""No test is left out without notice: each program belongs to one make target, and an empty selection fails."""

import json
import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TARGETS = ["test-processes", "test-api", "test-fleet", "faults", "upgrade", "e2e", "test-upgrade-cluster", "test-lost-cluster", "test-soak"]


def output(*command):
    return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout


def test_every_test_program_has_a_unique_name_and_one_target():
    packages = json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))["packages"]
    programs = [target["name"] for package in packages for target in package["targets"] if target["kind"] == ["test"]]
    # A dry run of test-nodes would not be dry: make runs recipe lines that call $(MAKE).
    selected = ["nodes"]
    for target in TARGETS:
        selected += set(re.findall(r"--test (\w+)", output("make", "--dry-run", target, "SIZE=quick")))
    assert sorted(selected) == sorted(programs)
    assert len(set(programs)) == len(programs)


def result(passed):
    return f"test result: ok. {passed} passed; 0 failed; 0 ignored; 0 measured; 712 filtered out; finished in 0.00s"


@pytest.mark.parametrize(
    ("count", "script", "status", "error"),
    [
        (1, f"echo '{result(0)}'", 1, "0 tests ran, expected at least 1"),
        (1, "true", 1, "0 tests ran, expected at least 1"),
        (4, f"echo '{result(1)}'; echo '{result(2)}'", 1, "3 tests ran, expected at least 4"),
        (3, f"echo '{result(1)}'; echo '{result(2)}'", 0, ""),
        (1, f"echo '{result(1)}'; exit 101", 101, ""),
    ],
)
def test_too_few_tests_fail_the_run(count, script, status, error):
    ended = subprocess.run([ROOT / "dev/expect-tests", str(count), "sh", "-c", script], check=False, capture_output=True, text=True)
    assert ended.returncode == status
    assert error in ended.stderr


def test_only_a_quick_run_leaves_out_cases():
    targets = ["test-libraries", "test-processes", "test-fleet", "test-api", "faults", "upgrade", "test-cli-kind", "test-backups"]
    for target in [*targets, "test-redis-alone", "test-moves", "test-access"]:
        quick, full = (output("make", "--dry-run", target, f"SIZE={size}") for size in ("quick", "full"))
        assert "--include-ignored" not in quick and "not slow" not in full
        assert "not slow" in quick or "--include-ignored" in full


def test_no_program_has_unit_tests():
    """The make targets run only the unit tests of libraries."""
    packages = json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))["packages"]
    sources = [Path(target["src_path"]) for package in packages for target in package["targets"] if target["kind"] == ["bin"]]
    assert sources
    assert [source for source in sources if re.search(r"#\[(cfg\(test|(tokio::)?test)", source.read_text())] == []
