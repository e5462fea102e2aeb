"""docs/reference/metrics.md lists every metric."""

import re
from pathlib import Path

import pytest
from harness.programs import ROOT
from metrics import reference, scrape

PAGE = reference.PAGE.read_text()
LABELS = dict(re.findall(r"^\| `(\w+)` \| \w+ \|(.*?)\|", PAGE, re.MULTILINE))


def rust(*directories: Path) -> str:
    """Returns the Rust sources in these directories, without tests."""
    files = [file for directory in directories for file in directory.rglob("*.rs") if "tests" not in (file.stem, file.parent.name)]
    return "\n".join(re.split(r"#\[cfg\(test\)\]\s*mod \w+ \{", file.read_text())[0] for file in files)


@pytest.fixture(scope="module")
def scrapes() -> list[str]:
    return [scrape.member(), scrape.operator()]


def test_page_is_up_to_date(scrapes: list[str]) -> None:
    assert reference.render(*scrapes) == PAGE, "docs/reference/metrics.md is out of date: run make fix"


def test_page_has_every_scraped_series_with_its_labels(scrapes: list[str]) -> None:
    for name, labels in re.findall(r"^(\w+)(.*)", "\n".join(scrapes), re.MULTILINE):
        listed = LABELS[name if name in LABELS else re.sub("_(bucket|sum|count)$", "", name)]
        assert set(re.findall(r'[{,](\w+)="', labels)) - {"le"} == set(re.findall(r"\w+", listed)), name


def test_page_has_the_metrics_that_the_sources_name() -> None:
    """Finds a metric that is exported only in a state that the scrapes do not reach."""
    member = re.findall(r'(?:MetricSample::\w+|encode_descriptor)\(\s*"(\w+)"', rust(*ROOT.glob("node/**/src")))
    operator = re.findall(r'"kvfleet_([a-z]+_\w+)"', rust(ROOT / "operator/src"))
    assert member and operator
    assert not [name for name in member + operator if not LABELS.keys() & {f"kvfleet_{name}", f"kvfleet_{name}_total"}]
