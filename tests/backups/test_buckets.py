"""Buckets with policies, limits, outages and many objects."""

import base64
import hashlib
import itertools
import random
import time
from collections import Counter

import pytest
from backups.bucket import CUT, DROP, error
from harness.ports import free_ports
from harness.programs import wait_for
from harness.sizes import IS_FULL

DENIED, SLOW_DOWN = error(403, "AccessDenied"), error(503, "SlowDown")
INCREMENTS, TENANTS = (500_000, 1000) if IS_FULL else (15_000, 20)


def test_bucket_with_object_lock_gets_checksums_and_another_gets_none(site, bucket):
    def locked(request):
        if (
            request.verb == "PUT"
            and request.headers["x-amz-checksum-sha256"] != base64.b64encode(hashlib.sha256(request.body).digest()).decode()
        ):
            return error(400, "InvalidRequest", "a checksum is required with Object Lock")
        return None

    site.back_up()
    assert not any("x-amz-checksum-sha256" in request.headers for request in bucket.requests)
    bucket.rule = locked
    site.put(key="value")
    site.back_up()
    assert site.exported() == {"key": "value"}


def test_server_side_encryption_is_requested_through_a_proxy(site, bucket):
    site.store_flags = [f"--s3-endpoint=http://127.0.0.1:{free_ports(1)[0]}"]
    header = "x-amz-server-side-encryption"
    for flag, expected in [("--s3-encryption=aes256", ("AES256", None)), ("--s3-kms-key-id=alias/k", ("aws:kms", "alias/k"))]:
        bucket.requests.clear()
        site.back_up(flag, HTTP_PROXY=bucket.url)
        puts = [request.headers for request in bucket.requests if request.verb == "PUT"]
        assert {(headers[header], headers[f"{header}-aws-kms-key-id"]) for headers in puts} == {expected}
    assert "remove one" in site.run("list", "--s3-encryption=AES256", "--s3-kms-key-id=k", code=2).stderr


def test_drill_passes_with_read_only_credentials(site, bucket):
    site.back_up()
    bucket.rule = lambda request: DENIED if request.verb in ("PUT", "DELETE") else None
    assert "read-only" in site.warnings("drill")


@pytest.mark.parametrize(("verb", "part", "task"), [("DELETE", "", "pruning"), ("PUT", "/full/", "the full copy of the tenant acme")])
def test_task_that_keeps_failing_is_a_lasting_problem(site, bucket, verb, part, task):
    site.back_up()
    timeline = bucket.names[0].partition("/changes")[0]
    bucket.load({f"{timeline}/tenants/old.9/full/{0:016}-{0:013}_00000000/000000.ndjson.zst": b"abandoned"}, age=3 * 86_400)
    bucket.rule = lambda request: DENIED if request.verb == verb and part in request.key else None
    with site.background("run", "--full") as (_, status):
        problem = wait_for("the problem", lambda: status().get("lastingProblem"))
        assert (problem["reason"], problem["message"].partition(" fails")[0]) == ("AccessDenied", task)
        assert status()["lagMs"] is not None


def test_full_repository_names_the_command_that_frees_it(site, bucket, shifted):
    for days in (0, 2):
        site.put(key=random.Random(days).randbytes(100_000))
        site.back_up(**shifted(days * 86_400))
    used = sum(len(content) for content, _ in bucket.objects.values())
    bucket.rule = lambda request: error(507, "XMinioStorageFull") if request.verb == "PUT" else None
    with site.background("run") as (_, status):
        assert "kvbackup prune --now" in wait_for("the problem", lambda: status().get("problem"))["message"]
    site.run("prune", "--retention=1h", "--now", **shifted(7200))
    assert sum(len(content) for content, _ in bucket.objects.values()) < used - 100_000
    assert site.exported() == site.records()


@pytest.mark.slow
def test_pruning_reports_that_it_stopped_at_its_limit(site, bucket):
    site.back_up()
    abandoned = f"{bucket.names[0].partition('/changes')[0]}/tenants/old.9/full/{0:016}-{0:013}_00000000"
    assert "More remain" not in site.run("prune").stdout
    bucket.load({f"{abandoned}/{part:06}.ndjson.zst": b"" for part in range(50_001)}, age=3 * 86_400)
    assert "50000 objects (0 B). More remain" in site.run("prune", "--dry-run").stdout


def test_outage_beyond_the_retry_timeout_fails_without_an_end_line(site, bucket):
    site.put(key="value")
    site.back_up()
    bucket.rule = lambda request: SLOW_DOWN if "/000000." in request.key else None
    assert site.run("export", "--tenant=acme", "--retry-timeout=1s", code=1).stdout == ""


def test_transfer_continues_after_an_object_fails_for_seconds(site, bucket):
    started = {}

    def rule(request):
        is_affected = "000001." in request.key and time.monotonic() < started.setdefault(request.verb, time.monotonic()) + 3
        return SLOW_DOWN if is_affected else None

    site.put(**{f"k{number}": random.Random(number).randbytes(1_000_000) for number in range(5)}, z="last")
    bucket.rule = rule
    site.back_up()
    assert site.exported() == site.records()
    assert Counter(request.verb for request in bucket.requests if "/000000." in request.key) == {"PUT": 1, "GET": 1}
    assert set(started) == {"PUT", "GET"}


def test_bucket_that_fails_three_in_ten_requests_and_stalls(site, bucket):
    stall, rng = 60 if IS_FULL else 0, random.Random(0)
    site.put(**{f"k{number}": rng.randbytes(1_000_000 if stall else 1000) for number in range(100 if stall else 5)})
    expected, stalled_until, faults = site.records(), {}, {}

    def rule(request):
        if "000003." in request.key:
            stalled_until.setdefault(request.verb, time.monotonic() + stall)
        time.sleep(max(0, max(stalled_until.values(), default=0) - time.monotonic()))
        # Each kind of request gets exactly its share. A failed PUT has sent its whole body.
        pattern = [None, CUT if request.verb != "PUT" else SLOW_DOWN, None, None, None, SLOW_DOWN, DROP, None, None, None]
        return next(faults.setdefault((request.verb, "/full/" in request.key), itertools.cycle(pattern)))

    def transfer(path):
        site.repository, sizes = f"s3://backups/{path}", []
        for command in (["run", "--once"], ["restore"]):
            bucket.transferred = 0
            site.run(*command)
            sizes.append(bucket.transferred)
        assert site.records() == expected
        return sizes

    healthy = transfer("healthy") if stall else None
    bucket.rule = rule
    faulty = transfer("faulty")
    assert any("Range" in request.headers for request in bucket.requests)
    if healthy:
        ratios = [round(one / other, 2) for one, other in zip(faulty, healthy, strict=True)]
        print(f"bytes of the backup and of the restore, over those without faults: {ratios}")
        assert max(ratios) <= 1.5


def test_old_increments_are_not_listed(site, bucket):
    """The LIST requests of a command depend on the increments since the newest full copies, and not on the retention."""
    # A restore raises the revisions by 2^32, which allows a long history below them.
    site.put(key="value")
    site.repository = "s3://backups/first"
    site.back_up()
    site.run("restore")
    site.repository = "s3://backups/long"
    site.back_up()
    timeline, _, first = next(name for name in bucket.names if name.startswith("long/")).partition("/changes/")
    revision, time_ms = map(int, first.partition("_")[0].split("-"))

    def position(age):
        return f"{revision - 50 * age:016}-{time_ms - 5000 * age:013}"

    def copy(tenant, age):
        directory = f"tenants/{tenant}/full/{position(age)}_00000000"
        return [f"{directory}/000000.ndjson.zst", f"{directory}/manifest_{position(age)}_{time_ms - 5000 * age}.json"]

    names = [
        f"changes/{position(age + 1)}_{position(age)}_{time_ms - 5000 * age}_00000000_000000.point.ndjson.zst" for age in range(INCREMENTS)
    ]
    newest, copies = 720, 2
    for age in (newest + (INCREMENTS - newest) * number // (copies - 1) for number in range(copies)):
        names += [name for number in range(TENANTS) for name in copy(f"t{number}.{100 + number}", age)]
    bucket.load({f"{timeline}/{name}": b"" for name in names}, age=60)

    started = time.monotonic()
    listing = site.listing()
    seconds = time.monotonic() - started
    assert (len(listing), len(listing["t0"]["points"])) == (TENANTS + 1, 1)

    bucket.requests.clear()
    site.run("restore", "--tenant=acme", "--dry-run")
    restore = sum(request.verb == "LIST" for request in bucket.requests)
    bucket.requests.clear()
    with site.background("run", "--once"):
        wait_for("the first write", lambda: any(request.verb == "PUT" for request in bucket.requests))
    verbs = [request.verb for request in bucket.requests]
    # The agent also lists shards and timelines, concurrently with its first write.
    targets = [request.target for request in bucket.requests[: verbs.index("PUT")] if request.verb == "LIST"]
    resume = sum("delimiter" not in target or timeline.rpartition("/")[2] in target for target in targets)
    print(f"LIST requests: {restore} to restore, {resume} to resume; `list` took {seconds:.1f} s")
    # One request returns 1,000 names. The notes and the increments are listed once. Just after a write, the tenants are listed twice.
    pages = (4 * TENANTS * copies + newest) // 1000
    assert restore <= 7 + pages
    assert resume <= 4 + pages

    # For an early time, the listing also ends early. The export then fails, because the objects of t0 are empty.
    bucket.requests.clear()
    assert "Damaged" in site.refused("export", "--tenant=t0", "--time", listing["t0"]["points"][0]["from"])
    assert (
        sum(request.verb == "LIST" and "changes" in request.target and "changes0" not in request.target for request in bucket.requests) <= 5
    )
