"""dev/benchmark-charts draws the tables to scale, and rejects stale charts and unmarked misses."""

import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest

PAGE = """| load | clients | over etcd | over Redis |
|---|---|---|---|
| puts | 1 | **1.50** (target 3) | |

| the neighbour sends | targets | p99 of gets | p99 of puts |
|---|---|---|---|
| values < 1 KiB | 3× / 6× | **3.0×** (3 ms) | 4.0× (8 ms) |
"""


def run(directory, mode, page=PAGE):
    (directory / "page.md").write_text(page, encoding="utf-8")
    command = [Path(__file__).parents[1] / "benchmark-charts", mode, directory / "page.md"]
    return subprocess.run(command, capture_output=True, encoding="utf-8", check=False)


def test_bars_and_targets_share_a_scale_and_misses_are_counted(tmp_path):
    assert [run(tmp_path, mode).returncode for mode in ("--check", "--write", "--check")] == [1, 0, 0]
    bar, target = (ElementTree.parse(tmp_path / "speed.svg").find(f"{{*}}rect[@class='{name}']") for name in ("missed", "target"))
    assert float(target.get("x")) - float(bar.get("x")) == pytest.approx(2 * float(bar.get("width")), abs=2)
    assert ElementTree.parse(tmp_path / "isolation.svg").findtext("{*}title").endswith("1 of 2 targets missed.")


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("4.0×", "4.1×", "isolation.svg differs"),
        ("4.0×", "6.1×", "must be bold"),
        ("**1.50**", "1.50", "must be bold"),
        ("over etcd", "etcd", "no table has the columns"),
    ],
)
def test_edited_table_fails_the_check(tmp_path, old, new, error):
    assert run(tmp_path, "--write").returncode == 0
    done = run(tmp_path, "--check", PAGE.replace(old, new))
    assert done.returncode == 1 and error in done.stderr, done.stderr
