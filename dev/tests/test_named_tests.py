"""dev/lint/named-tests rejects a feature or a threat whose test is missing."""

import subprocess
from pathlib import Path

import pytest

ROW = "| 1 | read | works | [page](page.md) | `reads`, `a.rs` |\n"


@pytest.mark.parametrize(
    ("features", "threat", "expected"),
    [
        (ROW + "| 2 | fly | planned | | |", "`reads`", "1 / 2 features"),
        (ROW.replace("reads", "gone"), "`reads`", "error: tests/features.md, row 1: gone does not exist"),
        ("| 1 | read | works | page | |", "`reads`", "error: tests/features.md, row 1: name a test"),
        ("| 1 | read | works | | `reads` |", "`reads`", "error: tests/features.md, row 1: add a link"),
        (ROW.replace("works", "done"), "`reads`", "error: tests/features.md, row 1: use the state"),
        (ROW + ROW, "`reads`", "error: tests/features.md, row 1: a row needs"),
        (ROW, "`gone`", "error: SECURITY.md, theft: gone does not exist"),
        ("", "`reads`", "error: the table"),
    ],
)
def test_named_tests(tmp_path, features, threat, expected):
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    (tmp_path / "tests").mkdir(exist_ok=True)
    (tmp_path / "tests/features.md").write_text(features)
    (tmp_path / "SECURITY.md").write_text(f"## Threats and their tests\n| threat | defence | tests |\n| theft | lock | {threat} |\n")
    (tmp_path / "a.rs").write_text("fn reads() {}")
    result = subprocess.run([Path(__file__).parents[1] / "lint/named-tests", tmp_path], check=False, capture_output=True, text=True)
    assert (result.stdout + result.stderr).startswith(expected)
    assert result.returncode == expected.startswith("error")


@pytest.mark.parametrize("stale", ["gone", "a::a"])
def test_stale_filter_of_a_mutant_is_named(tmp_path, stale):
    (tmp_path / "tests/mutants").mkdir(parents=True)
    (tmp_path / "tests/mutants/a.yaml").write_text(f'check: [cargo, test, --, --nocapture, "a::read", "{stale}"]')
    test_named_tests(tmp_path, ROW, "`reads`", f"error: tests/mutants/a.yaml: no test matches {stale}")
