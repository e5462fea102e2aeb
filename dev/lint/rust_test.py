"""A finding of clippy or rustdoc fails the builds of CI, and no other build."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NEEDLESS_RETURN = "pub fn one() -> u8 { return 1; }"


def build(source, *, in_ci):
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        shutil.copytree(ROOT / "dev/lint", directory / "dev/lint")
        for file in ["dev/cargo", "dev/env.sh", "rust-toolchain.toml"]:
            shutil.copy(ROOT / file, directory / file)
        manifest = '[package]\nname = "kvfleet-api"\nedition = "2024"\n[workspace]\n'
        for file, text in {"Cargo.toml": manifest, "src/lib.rs": source, "examples/openapi.rs": "fn main() {}"}.items():
            (directory / file).parent.mkdir(exist_ok=True)
            (directory / file).write_text(text)
        environment = {**os.environ, "CARGO_TARGET_DIR": f"{name}/target", "KVFLEET_LINT_BUILDS_OF": name if in_ci else str(ROOT)}
        script = "cargo generate-lockfile --offline && dev/cargo build && target/debug/examples/openapi"
        return subprocess.run(["sh", "-c", script], cwd=directory, env=environment, check=False, capture_output=True, text=True)


class LintInBuild(unittest.TestCase):
    def test_clean_code_becomes_a_program(self):
        result = build("pub fn one() -> u8 { 1 }", in_ci=True)
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_finding_fails_the_build(self):
        for source, finding in [(NEEDLESS_RETURN, "needless_return"), ("//! [`absent`]", "unresolved link")]:
            result = build(source, in_ci=True)
            self.assertNotEqual(result.returncode, 0)
            self.assertIn(finding, result.stderr)

    def test_another_checkout_is_not_linted(self):
        result = build(NEEDLESS_RETURN, in_ci=False)
        self.assertEqual(result.returncode, 0, result.stderr)


if __name__ == "__main__":
    unittest.main()
