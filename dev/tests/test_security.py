"""Every test that SECURITY.md names for a threat exists."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def test_every_threat_names_existing_tests():
    page = (ROOT / "SECURITY.md").read_text(encoding="utf-8")
    section = page.split("## Threats and their tests")[1].split("\n## ")[0]
    rows = [line.split("|")[3] for line in section.splitlines() if line.startswith("| ")][1:]
    sources = [path for crate in ("identity", "backup", "cli", "node", "operator") for path in (ROOT / crate).rglob("*.rs")]
    functions = {name for path in sources for name in re.findall(r"fn (\w+)\(", path.read_text(encoding="utf-8"))}
    assert rows
    for row in rows:
        names = set(re.findall(r"`(\w+)`", row))
        assert names
        assert names <= functions, row
