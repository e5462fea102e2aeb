"""dev/benchmark-charts draws the tables to scale, and rejects stale charts."""

import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest

PAGE = """| load | clients | over etcd | over Redis |
|---|---|---|---|
| puts | 1 | 1.50 | |

| the neighbour sends | p99 of gets | p99 of puts |
|---|---|---|
| values < 1 KiB | 2.0× (3 ms) | 4.0× (8 ms) |
"""


def run(directory, mode, page=PAGE):
    (directory / "page.md").write_text(page, encoding="utf-8")
    command = [Path(__file__).parents[1] / "benchmark-charts", mode, directory / "page.md"]
    return subprocess.run(command, capture_output=True, encoding="utf-8", check=False)


def test_bars_share_a_scale(tmp_path):
    assert [run(tmp_path, mode).returncode for mode in ("--check", "--write", "--check")] == [1, 0, 0]
    gets, puts = ElementTree.parse(tmp_path / "isolation.svg").findall("{*}rect[@class='bar']")
    assert float(puts.get("width")) == 2 * float(gets.get("width")) > 0
    assert "not measured" in (tmp_path / "speed.svg").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("4.0×", "4.1×", "isolation.svg differs"),
        ("1.50", "fast", "must start with a ratio"),
        ("over etcd", "etcd", "no table has the columns"),
    ],
)
def test_edited_table_fails_the_check(tmp_path, old, new, error):
    assert run(tmp_path, "--write").returncode == 0
    done = run(tmp_path, "--check", PAGE.replace(old, new))
    assert done.returncode == 1 and error in done.stderr, done.stderr
