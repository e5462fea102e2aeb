"""A damaged object never gives other records, and the backup heals."""

import os
import random
import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from copy import copy
from pathlib import Path

import pytest
from backups.site import IDENTITY, RECIPIENT, REFUSED, flip, parse
from harness.programs import TIMEOUT, wait_for
from harness.sizes import scaled

FLIPS = scaled(quick=8, full=200)


def manifests(site):
    return sorted(site.repository.glob("**/manifest_*"), key=lambda file: file.name)


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_flipped_bit_gives_the_records_or_names_the_object_and_heals(site, tmp_path, is_encrypted):
    (tmp_path / "key").write_text(IDENTITY)
    write, read = ([f"--recipient={RECIPIENT}"], [f"--identity={tmp_path / 'key'}"]) if is_encrypted else ([], [])
    for number in range(3):
        site.put(**{"changed": str(number), f"k{number}": random.Random(number).randbytes(3000)})
        site.back_up(*write)
    expected = site.records()
    site.run("export", "--tenant=acme", code=REFUSED if is_encrypted else 0)
    assert not list(site.repository.glob("*/0/*/damaged")), "a missing key is no damage"
    objects = sorted(file.relative_to(site.repository) for file in site.repository.rglob("*") if file.is_file() and file.stat().st_size)
    # The objects that every chain needs come first: the largest, and the manifest.
    objects.sort(key=lambda name: (name.suffix != ".json", -(site.repository / name).stat().st_size))

    def attempt(seed):
        rng, name, damaged = random.Random(seed), objects[seed % len(objects)], copy(site)
        damaged.repository = shutil.copytree(site.repository, tmp_path / str(seed))
        flip(damaged.repository / name, rng.randrange((site.repository / name).stat().st_size), rng.randrange(8))
        export = damaged.run("export", "--tenant=acme", *read, code=None)
        if export.returncode == 0:
            assert parse(export.stdout) == expected, seed
        else:
            assert (export.returncode, str(name) in export.stderr, export.stdout) == (REFUSED, True, ""), (seed, export.stderr)
        # The agent needs the reader's marker only for an encrypted increment.
        if not (is_encrypted and "changes" in name.parts):
            for markers in damaged.repository.glob("*/0/*/damaged"):
                shutil.rmtree(markers)
        damaged.back_up(*write)
        assert damaged.exported(*read) == expected, seed
        return export.returncode

    with ThreadPoolExecutor(4) as pool:
        codes = list(pool.map(attempt, range(FLIPS // 2)))
    print(f"{codes.count(0)} right, {codes.count(REFUSED)} refused")
    assert REFUSED in codes


def test_agent_is_not_current_from_a_failed_drill_until_its_new_copy(site, bucket):
    site.put(key="value")
    with site.background("run", "--interval=1s") as (_, status):
        wait_for("a fingerprint", lambda: any(".checked." in name for name in list(bucket.names)))
        part, released = next(name for name in bucket.names if "/full/" in name), threading.Event()
        bucket.rule = lambda request: request.verb == "PUT" and "manifest" in request.key and not released.wait(TIMEOUT) or None
        with bucket.lock:
            bucket.load({part: b"damaged"})
        assert part in site.refused("drill")
        assert site.listing()["acme"].get("damaged")
        assert part in wait_for("the problem", lambda: status()["problem"])["message"]
        assert status()["lagMs"] is None
        released.set()
        wait_for("the new copy", lambda: status()["lagMs"] is not None)
    assert not site.listing()["acme"]["damaged"]
    assert site.exported() == {"key": "value"}


def test_older_copy_replaces_a_damaged_one(site, shifted):
    site.put(**{f"k{number}": random.Random(number).randbytes(900_000) for number in range(7)})
    site.back_up()
    site.put(k0="changed", z="new")
    site.back_up(**shifted(2 * 86_400))
    expected, manifest = site.records(), manifests(site)[1]
    # The records of the first part have been sent when the second fails.
    flip(manifest.with_name("000001.ndjson.zst"))
    assert "older full copy is kept" in site.run("prune", "--retention=1s", "--now", **shifted(3600)).stderr
    assert site.exported() == expected
    assert "Retired 0" in site.run("prune", "--retention=1s", **shifted(3600)).stdout
    flip(manifest)
    assert "older full copy" in site.warnings("restore")
    assert site.records() == expected


def test_immediate_pruning_keeps_the_intact_copy_of_an_earlier_writer(site):
    def three_days_older(text):
        return re.sub(r"(?<![0-9a-f])1\d{12}(?![0-9a-f])", lambda time_ms: str(int(time_ms[0]) - 3 * 86_400_000), text)

    site.put(key="value")
    site.back_up("--writer=former")
    (timeline,) = site.repository.glob("*/0/*")
    for file in [file for file in timeline.rglob("*") if file.is_file()]:
        if file.suffix == ".json":
            file.write_text(three_days_older(file.read_text()))
        os.renames(file, timeline.parent / three_days_older(str(file.relative_to(timeline.parent))))
    site.back_up()
    older, newer = manifests(site)
    assert "retire 1" in site.run("prune", "--retention=1h", "--now", "--dry-run").stdout
    flip(newer.with_name("000000.ndjson.zst"))
    site.run("prune", "--retention=1h", "--now")
    assert manifests(site) == [older, newer]


def test_each_request_starts_one_full_copy(site):
    for flag, copies in [("--full-request=a", 1), ("--full-request=b", 2), ("--full-request=b", 2), ("--full", 3)]:
        site.back_up(flag)
        assert len(manifests(site)) == copies


def test_killed_drill_leaves_no_member_and_the_next_removes_its_files(site):
    site.back_up()
    (part,) = site.repository.glob("**/full/*/000000.*")
    # The download of a named pipe never ends.
    saved = part.rename(site.directory / "part")
    os.mkfifo(part)
    with site.background("drill") as (drill, status):
        wait_for("the plan", lambda: status().get("total"))
        (member,) = (file for file in Path("/proc").glob("[0-9]*/status") if f"\nPPid:\t{drill.pid}\n" in text_of(file))
    try:
        wait_for("the end of the member", lambda: "VmRSS" not in text_of(member))
    except TimeoutError:
        os.kill(int(member.parent.name), 9)
        raise
    saved.rename(part)
    site.run("drill")
    assert not list(site.directory.glob("kvbackup-drill-*"))


def text_of(file):
    try:
        return file.read_text()
    except OSError:
        return ""
