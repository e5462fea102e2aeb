"""The manuals whose examples the tests run: that of this checkout, and that of the previous release."""

from pathlib import Path
from typing import NamedTuple

from harness.programs import RELEASES, ROOT, output

CURRENT = "main"
PREVIOUS = list(RELEASES)[-1]
UPGRADE_PAGE = "CHANGELOG.md"


class UpgradeStep(NamedTuple):
    """The edit that an upgrade step of the changelog asks of a user who has copied an example."""

    file: str
    old: str
    new: str
    #: The step's own words.
    reason: str


#: Every other example of the previous release must work unedited. Empty this list when you record a release.
UPGRADE_STEPS: list[UpgradeStep] = [
    UpgradeStep(
        file="docs/guides/cli/import.md",
        old="--skip-invalid -o json\n",
        new="--skip-invalid -o json || [ $? = 8 ]\n",
        reason="The exit code is 8 if `import --skip-invalid` refuses a record",
    ),
]


def extract_previous(directory: Path) -> Path:
    """Puts the previous release's pages and examples into the directory, and applies the upgrade steps."""
    output(ROOT / "dev/source-before", PREVIOUS, directory, "docs", "clients")

    steps = " ".join((ROOT / UPGRADE_PAGE).read_text().split())
    for step in UPGRADE_STEPS:
        file = directory / step.file
        text = file.read_text()
        assert step.old in text, f"{step.file} of {PREVIOUS} does not have `{step.old}`"
        assert step.reason in steps, f"{UPGRADE_PAGE} does not have the step: {step.reason}"
        file.write_text(text.replace(step.old, step.new))
    return directory
