"""The documented examples that need no Kubernetes work as pasted."""

import re

import pytest
from harness.cli.examples import run_page
from harness.programs import ROOT

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("page", ["records.md", "updates.md", "accounts.md", "import.md"])
def test_page_works_as_pasted(manual, kv, page):
    assert run_page(page, kv, manual)


def test_manual_lists_every_command(command):
    listed = command("--help").text.split("Commands:\n")[1].split("\n\n")[0]
    names = set(re.findall(r"^  (\S+)", listed, re.MULTILINE)) - {"help"}
    assert len(names) > 20
    assert names - set(re.findall(r"`([a-z-]+)[ `]", (ROOT / "docs/guides/cli/README.md").read_text())) == set()
