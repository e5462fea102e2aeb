"""dev/lint/links reports missing files and headings, and nothing else."""

import subprocess
from pathlib import Path


def test_only_broken_links_are_reported(tmp_path):
    page = tmp_path / "a.md"
    page.write_text("# From `0.1`\n[a](#from-01) [b](https://example.com) `[c](code)` [d](b.md) [e](a.md#x)\n```\n# x\n```\n")
    done = subprocess.run([Path(__file__).parents[1] / "lint/links", tmp_path], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, f"{page}: b.md: no such file\n{page}: a.md#x: no such heading\n")
