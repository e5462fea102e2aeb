"""dev/lint/named-tests rejects a threat or a mutant whose test is missing."""

import subprocess
from pathlib import Path

import pytest

THREAT = "| theft | lock | `reads`, `a.rs` |"


def lint(root, threats):
    """Returns the errors for a repository that has the test `reads` in `a.rs`."""
    subprocess.run(["git", "init", "--quiet", root], check=True)
    (root / "SECURITY.md").write_text(f"## Threats and their tests\n| threat | defence | tests |\n{threats}\n")
    (root / "a.rs").write_text("fn reads() {}")
    result = subprocess.run([Path(__file__).parents[1] / "lint/named-tests", root], check=False, capture_output=True, text=True)
    assert result.returncode == bool(result.stderr)
    return result.stderr


def test_threat_with_existing_tests_is_accepted(tmp_path):
    assert lint(tmp_path, THREAT) == ""


@pytest.mark.parametrize(
    ("threats", "expected"),
    [
        (THREAT.replace("reads", "gone"), "error: SECURITY.md, theft: gone does not exist"),
        ("| theft | lock | |", "error: SECURITY.md, theft: name a test"),
        ("", "error: SECURITY.md has no table of threats"),
    ],
)
def test_threat_without_a_test_is_rejected(tmp_path, threats, expected):
    assert lint(tmp_path, threats).startswith(expected)


@pytest.mark.parametrize("stale", ["gone", "a::a"])
def test_stale_filter_of_a_mutant_is_named(tmp_path, stale):
    (tmp_path / "tests/mutants").mkdir(parents=True)
    (tmp_path / "tests/mutants/a.yaml").write_text(f'check: [cargo, test, --, --nocapture, "a::read", "{stale}"]')
    assert lint(tmp_path, THREAT).startswith(f"error: tests/mutants/a.yaml: no test matches {stale}")
