"""Runs dev/lint/scripts on small checkouts. Part of `make verify`, which puts the linters on PATH."""

import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().with_name("scripts")
UNQUOTED = "#!/usr/bin/env bash\nrm $1\n"
UNTYPED = "def double(number):\n    return 2 * number\n"


def lint(files, exempt=""):
    with tempfile.TemporaryDirectory() as directory:
        for name, text in {**files, "dev/lint/exempt.txt": f"# exempt\n{exempt}"}.items():
            path = Path(directory, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        subprocess.run(["git", "init", "--quiet"], cwd=directory, check=True)
        return subprocess.run([SCRIPT], cwd=directory, check=False, capture_output=True, text=True)


class Scripts(unittest.TestCase):
    def test_each_linter_rejects_a_new_file(self):
        for name, text, finding in [
            ("dev/tool", UNQUOTED, "SC2086"),
            ("tests/test_tool.py", "import os\n", "F401"),
            ("src/tool.py", UNTYPED, "no-untyped-def"),
            ("dev/tool", f"#!/usr/bin/env python3\n{UNTYPED}", "no-untyped-def"),
        ]:
            with self.subTest(name=name, finding=finding):
                result = lint({name: text})
                self.assertEqual(result.returncode, 1)
                self.assertIn(finding, result.stdout)

    def test_exempt_files_are_not_checked_and_tests_need_no_types(self):
        result = lint({"dev/tool": UNQUOTED, "old.py": "import os\n", "tests/test_tool.py": UNTYPED}, exempt="dev/tool\nold.py\n")
        self.assertEqual((result.returncode, result.stdout), (0, "linted 0 shell and 1 Python files; type-checked 0\n"))


if __name__ == "__main__":
    unittest.main()
