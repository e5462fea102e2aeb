"""dev/lint/statements rejects a statement that takes a literal tuple apart."""

import subprocess
from pathlib import Path

import pytest

REJECTED = [
    "let (a, b) = (1, f(2, 3));",
    "let (mut a, b): (u8, u8) =\n(1, 2);",
    "let (Some(a), Some(b)) = (x, y) else { return };",
    "(self.a, self.b) = (')', \"(\");",
    "match x { 1 => (a, b) = (1, 2), _ => {} }",
    "// A comment.\n(a, b) = (b, 0)",
]
ACCEPTED = [
    "(a, b) = (b, a);",
    "let (a, b) = f(1, 2);",
    "let pair = (1, 2);",
    "let (a, b) = (x + y).split();",
    "let (a, b) = (x, y).into();",
    "f(|(a, b): &T| (a, b) != (c, d));",
    "if let (Some(a), None) = (x, y) {}",
    "// let (a, b) = (1, 2);\n",
    'let text = r#"; "let (a, b) = (1, 2);"#;',
]


@pytest.mark.parametrize("statement", REJECTED + ACCEPTED)
def test_statement(tmp_path, statement):
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    (tmp_path / "a.rs").write_text(f"fn f<'a>(x: &'a str) {{\n{statement}\n}}\n")
    result = subprocess.run([Path(__file__).parents[1] / "lint/statements", tmp_path], check=False, capture_output=True, text=True)
    assert (result.returncode, "error: a.rs:" in result.stderr) == ((1, True) if statement in REJECTED else (0, False))
