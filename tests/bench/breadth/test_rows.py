"""The benchmark of breadth has a row for every REST operation, and for every family of Redis commands."""

import re

from bench.breadth.row import KVFLEET
from bench.breadth.rows import ROWS
from harness.programs import ROOT


def measured(title):
    """Returns the texts that the rows with this title send to kvfleet."""
    steps = [step for row in ROWS if row.title.partition(":")[0] == title for step in row.steps]
    return [step if isinstance(step, str) else step[KVFLEET] for step in steps]


def test_each_rest_operation_has_a_row_that_calls_it():
    # The paths of the data port are not indented.
    paths = dict(re.findall(r'^pub const (\w+): &str = "(.*)";', (ROOT / "api/src/path.rs").read_text(), re.MULTILINE))
    source = "".join(file.read_text() for file in (ROOT / "api/src/call").glob("*.rs"))
    operations = re.findall(r'method: "(\w+)",\s+path: path::(\w+),\s+id: "(\w+)"', source)
    assert len(operations) == source.count('method: "') > 0

    for method, path, operation in operations:
        route = paths[path].replace("/api/v1/tenants/{tenant}", "$T").replace("/api/v1", "$API")
        pattern = re.sub(r"\\{\w+\\}", "[^ ?]+", re.escape(route))
        assert any(re.match(rf"{method} {pattern}([ ?]|$)", text) for text in measured(operation)), operation


def test_each_family_of_redis_commands_has_a_row_that_calls_one():
    families = {}
    for family, commands in re.findall(
        r"^\| ([A-Z][^|]*) \|[a-z ]*\| (`.*)", (ROOT / "docs/reference/redis-commands.md").read_text(), re.MULTILINE
    ):
        families.setdefault(family, set()).update(re.findall(r"\w+", commands))
    assert "SET" in families["Strings"]

    for family, commands in families.items():
        assert any(text.partition(" ")[0] in commands for text in measured(family)), family
