"""Writes docs/reference/metrics.md. Each line `@PROGRAM PATTERN` of the template becomes a table of the metrics that start with PATTERN."""

import re
from pathlib import Path

from harness.programs import ROOT
from metrics import scrape

PAGE = ROOT / "docs/reference/metrics.md"
TEMPLATE = Path(__file__).with_name("metrics.md.in")


def labels(name: str, text: str) -> list[str]:
    # These have series only while a cluster is reachable. All metrics of a Tenant get their labels from one function.
    if re.match("kvfleet_tenant_(used|quota|limit)_", name):
        name = "kvfleet_tenant_ready"
    series = re.search(rf"^{name}(_count)?[{{ ].*", text, re.MULTILINE)
    assert series, f"{name} has no series, so its labels are unknown: extend scrape.py or objects.yaml in tests/metrics"
    return re.findall(r'[{,](\w+)="', series[0])


def rows(text: str) -> dict[str, str]:
    """Returns the table row of each metric in a scrape."""
    result = {}
    for name, help_text, kind in sorted(re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)", text, re.MULTILINE)):
        meaning = re.sub(r"--[\w=-]+|<\w+>|\b_\w+|\b(spec|status)(\.\w+)+", r"`\g<0>`", help_text.rstrip("."))
        result[name] = f"| `{name}` | {kind} | {', '.join(f'`{label}`' for label in labels(name, text))} | {meaning}. |"
    return result


def render(member: str, operator: str) -> str:
    remaining = {"member": rows(member), "operator": rows(operator)}

    def table(line: re.Match[str]) -> str:
        metrics = remaining[line[1]]
        selected = [metrics.pop(name) for name in list(metrics) if re.match(f"(kvfleet_)?({line[2]})", name)]
        return "\n".join(["| metric | type | labels | meaning |", "|---|---|---|---|", *selected])

    page = re.sub(r"^@(\w+) (.+)", table, TEMPLATE.read_text(), flags=re.MULTILINE)
    unlisted = [name for metrics in remaining.values() for name in metrics if not name.startswith("process_")]
    assert not unlisted, f"add {', '.join(unlisted)} to a table in {TEMPLATE}"
    return page


if __name__ == "__main__":
    PAGE.write_text(render(scrape.member(), scrape.operator()))
