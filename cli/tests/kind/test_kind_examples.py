"""The documented examples for Kubernetes work as pasted."""

import pytest
from harness.examples import run_page


@pytest.mark.parametrize("page", ["status.md", "operations.md"])
def test_page_works_as_pasted(kv, kind_demo, page):
    assert "demo" in run_page(page, kv)
    kind_demo.wait_until_ready()
