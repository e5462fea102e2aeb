"""A flag that is omitted never overrides what the repository has recorded. `tests/moves/test_backups.py` covers `--shards`."""

import subprocess
import uuid

import pytest
from backups.site import RECIPIENT, Site
from harness.programs import background

USAGE = 2
YEAR, ENCRYPT = "--retention=8760h", f"--recipient={RECIPIENT}"
slow = pytest.mark.slow


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path / "site", tmp_path / "repository", tenants=({"name": "acme"}, {"name": "other"})) as started:
        yield started


def forget(kind):
    """Makes the repository look like that of a release without this note."""

    def remove_notes(site):
        for note in site.repository.glob(f"*/*/*/notes/{kind}_*"):
            note.unlink()

    return remove_notes


def forget_all(site):
    forget("retention")(site)
    forget("recipients")(site)


def add_short_backup(site):
    site.back_up("--writer=short", "--retention=1h")


def prune_with_a_year(site):
    site.run("prune", YEAR)


def back_up_without_flags(site):
    site.back_up()


def belong_to_a_lost_cluster(site):
    (site.repository / site.cluster_id).rename(site.repository / str(uuid.uuid4()))


def run_until_pruning(site, command, variables):
    """Returns the log line with the result of an agent's first pruning."""
    with background(site.line(*command), env=variables, stderr=subprocess.PIPE, text=True) as agent:
        return next(line for line in agent.stderr if "pruned the repository" in line or "pruning failed" in line)


def copies(site):
    return set(site.repository.glob("*/0/*-default/**/manifest_*"))


def readable_parts(site):
    return list(site.repository.rglob("*.zst"))


@pytest.mark.parametrize(
    ("first_flags", "change", "command", "code", "text"),
    [
        ([YEAR], None, ["prune"], 0, "Retired 0"),
        ([YEAR], None, ["prune", "--now"], 0, "Retired 0"),
        ([YEAR], back_up_without_flags, ["prune"], 0, "Retired 0"),
        ([], prune_with_a_year, ["prune"], 0, "Retired 0"),
        ([YEAR], forget("retention"), ["prune"], USAGE, "--retention is required"),
        ([YEAR], add_short_backup, ["prune"], 0, "Retired"),
        ([YEAR], add_short_backup, ["prune", "--retention=1h"], USAGE, "short (1h)"),
        ([YEAR], add_short_backup, ["prune", "--retention=1h", "--writer=short"], 0, "Retired"),
        ([YEAR], None, ["prune", "--retention=1h", "--writer=typo"], USAGE, "--writer names no backup"),
        pytest.param([YEAR], None, ["run"], None, "retired=0", marks=slow),
        pytest.param([YEAR], forget("retention"), ["run"], None, "restart the agent with --retention", marks=slow),
        pytest.param([YEAR], None, ["run", "--writer=short", "--retention=1h"], None, "retired=0", marks=slow),
        pytest.param([YEAR], forget("retention"), ["run", "--writer=short"], None, "retired=0", marks=slow),
        ([ENCRYPT], None, ["run"], USAGE, "--recipient is required"),
        ([ENCRYPT], None, ["run", "--once"], USAGE, "--recipient is required"),
        ([ENCRYPT], None, ["run", "--once", "--writer=second"], USAGE, "--recipient is required"),
        ([ENCRYPT], forget_all, ["run", "--once"], USAGE, "--recipient is required"),
        ([ENCRYPT], belong_to_a_lost_cluster, ["run", "--once"], USAGE, "--recipient is required"),
    ],
    ids=lambda value: " ".join(value)[:40] if isinstance(value, list) else getattr(value, "__name__", ""),
)
def test_omitted_flag_deletes_no_copy_and_reveals_no_record(site, shifted, first_flags, change, command, code, text):
    for number in range(2):
        site.put(key=str(number))
        site.back_up("--full", *first_flags)
    if change:
        change(site)
    before, ten_days_later = copies(site), shifted(10 * 86_400)
    if code is None:
        output = run_until_pruning(site, command, ten_days_later)
    else:
        done = site.run(*command, code=code, **ten_days_later)
        output = done.stdout + done.stderr
    assert len(before) == 4 and before <= copies(site)
    assert bool(readable_parts(site)) == (ENCRYPT not in first_flags)
    assert text in output


@pytest.mark.parametrize("flags", [[], ["--retention=8760h", "--retention=1h"]], ids=["default", "lowered"])
def test_recorded_retention_is_applied(site, shifted, flags):
    for number in range(2):
        site.put(key=str(number))
        site.back_up("--full", *flags[number : number + 1])
    assert "Retired 2 full" in site.run("prune", **shifted(10 * 86_400)).stdout
    assert site.exported() == {"key": "1"}


def test_variable_of_the_operator_turns_encryption_off(site):
    site.put(key="value")
    site.back_up(ENCRYPT, KVBACKUP_RECIPIENT="none")
    assert readable_parts(site) == []
    site.back_up(KVBACKUP_RECIPIENT="none")
    assert site.exported() == {"key": "value"}
