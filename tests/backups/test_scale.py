"""The LIST requests of a command depend on the increments since the newest full copies, and not on the retention."""

import os
import time

from harness.programs import wait_for

INCREMENTS, TENANTS = int(os.environ.get("KVFLEET_INCREMENTS", "15000")), int(os.environ.get("KVFLEET_TENANTS", "20"))


def test_old_increments_are_not_listed(site, bucket):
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
    newest, copies = int(os.environ.get("KVFLEET_SINCE_COPY", "720")), int(os.environ.get("KVFLEET_COPIES", "2"))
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
    resume = verbs[: verbs.index("PUT")].count("LIST")
    print(f"LIST requests: {restore} to restore, {resume} to resume; `list` took {seconds:.1f} s")
    # One request returns 1,000 names. Just after a write, the tenants are listed twice.
    assert max(restore, resume) <= 7 + (4 * TENANTS * copies + newest) // 1000

    # For an early time, the listing also ends early. The export then fails, because the objects of t0 are empty.
    bucket.requests.clear()
    assert "Damaged" in site.refused("export", "--tenant=t0", "--time", listing["t0"]["points"][0]["from"])
    assert (
        sum(request.verb == "LIST" and "changes" in request.target and "changes0" not in request.target for request in bucket.requests) <= 5
    )
