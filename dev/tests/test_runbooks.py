"""The chart's alerts and the sections of the runbook page match."""

import re

import yaml
from harness.programs import ROOT

PAGE = "docs/operations/alerts.md"


def test_every_alert_links_its_own_runbook():
    groups = yaml.safe_load((ROOT / "charts/kvfleet/monitoring/alerts.yaml").read_text())["groups"]
    links = {rule["alert"]: rule["annotations"].get("runbook_url") for group in groups for rule in group["rules"]}
    sections = re.findall(r"^## (Kvfleet\w+)$", (ROOT / PAGE).read_text(), re.MULTILINE)
    assert links == {name: f"{PAGE}#{name.lower()}" for name in sections}
