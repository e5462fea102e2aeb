"""Measures a standby's lag, promotion and memory."""

import argparse
import bisect
import itertools
import random
import re
import resource
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from backups.standby.regions import Regions, load, put_tenant
from harness.group import STABLE_LEADER
from harness.programs import built, repeatedly
from harness.redis_wire import Wire

VALUE_BYTES = 256


def row(name, result):
    print(f"| {name} | {result} |", flush=True)


def in_parallel(action, items):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(action, items))


def random_value():
    return random.randbytes(VALUE_BYTES // 2).hex()


def fill(regions, start, end):
    """Gives each tenant the records with these numbers, and makes full copies."""

    def fill_tenant(tenant):
        for first in range(start, end, 10_000):
            load(tenant, ((f"key/{number:08}", random_value()) for number in range(first, min(end, first + 10_000))))

    in_parallel(fill_tenant, regions.tenants.values())
    regions.back_up("--full", "--bytes-per-second=1Gi")


def start_primary(regions, names):
    regions.primary = regions.new_cluster()
    in_parallel(regions.add_tenant, names)


def replace_standby(regions, options):
    if regions.standby:
        regions.standby.__exit__()
    regions.standby = regions.new_cluster(1, options.members, [STABLE_LEADER])


def peak_mib(follower):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{follower.process.pid}/status").read_text())[1]) / 1024


def write_evenly(regions, options):
    """Sends SET on one connection per tenant, each with one command in flight. Returns the achieved rate."""
    wires, count = [Wire(tenant) for tenant in regions.tenants.values()], options.rate * options.seconds
    start = time.monotonic()
    for number, wire in zip(range(count), itertools.cycle(wires)):
        if (ahead := start + number / options.rate - time.monotonic()) > 0.005:
            time.sleep(ahead)
        assert number < len(wires) or wire.read() == "+OK"
        wire.send(["SET", f"key/{random.randrange(1_000):08}", random_value()])
    assert all(wire.read() == "+OK" for wire in wires[:count])
    return count / (time.monotonic() - start)


def measure_lag(regions, options):
    """A sample is the time from the write of a recovery point's object until the status shows that point for one tenant."""
    start_primary(regions, [f"tenant-{number}" for number in range(options.tenants)])
    replace_standby(regions, options)
    follower, polls = regions.following(), []
    known, agent = regions.files("changes/*"), regions.agent(interval=options.interval)

    def poll():
        polls.append((follower.points(), time.time()))

    with repeatedly(poll, 0.1):
        rate = write_evenly(regions, options)
        agent.terminate()
        agent.wait()
        objects = [file for file in regions.files("changes/*.zst") - known if re.search(r"\.(point|checked)\.", file.name)]
        written = {int(file.name.split("_")[2]): file.stat().st_mtime for file in objects}
        follower.reach(dict.fromkeys(regions.tenants, max(written)))
    poll()
    lags = []
    for name in regions.tenants:
        seen = [points[name] for points, _ in polls]
        lags += [polls[bisect.bisect_left(seen, point)][1] - at for point, at in written.items()]
    assert len(follower.logged("loaded")) == options.tenants
    percentiles = statistics.quantiles(lags, n=100, method="inclusive")
    result = f"p50 {percentiles[49]:.2f} s, p99 {percentiles[98]:.2f} s, max {max(lags):.2f} s, of {len(written)} points"
    row(f"lag behind the repository at {rate:,.0f} writes/s in {options.tenants:,} tenants", result)


def promote(regions, mode, records):
    """Returns the seconds until the command has exited, and until every tenant is adopted and has served a read."""

    def serve(name):
        assert len(put_tenant(regions.standby[0], name).call("GET", f"keys/key/{records - 1:08}").content) == VALUE_BYTES

    start = time.monotonic()
    promotion = regions.follower(mode)
    report = promotion.finish()
    committed = time.monotonic() - start
    in_parallel(serve, regions.tenants)
    served = time.monotonic() - start
    assert (report["restored"], report["warnings"], promotion.logged("loaded")) == (len(regions.tenants), [], [])
    return committed, served


def compare_sizes(regions, options):
    """Loads and promotes a new standby with a tenth of the records, and another with all."""
    names = [f"tenant-{number}" for number in range(options.tenants)]
    start_primary(regions, names)
    results, largest = [], options.records // len(names)
    for start, end in itertools.pairwise([0, largest // 10, largest]):
        in_parallel(lambda name: put_tenant(regions.primary[0], name), names)
        fill(regions, start, end)
        replace_standby(regions, options)
        points, began = regions.points(), time.monotonic()
        follower = regions.follower()
        follower.catch_up(points)
        loaded = time.monotonic() - began
        agent = regions.agent(interval=options.interval)
        follower.catch_up(dict.fromkeys(names, time.time() * 1000))
        memory = peak_mib(follower)
        follower.terminate()
        in_parallel(lambda name: put_tenant(regions.primary[0], name, access="ReadOnly"), names)
        committed, served = promote(regions, options.mode, end)
        agent.kill()
        result = f"loaded in {loaded:.1f} s with {memory:.0f} MiB; committed in {committed:.2f} s, served in {served:.2f} s"
        row(f"{len(names):,} tenants of {end:,} records", result)
        results.append((memory, committed, served))
    memory, committed, served = (large / small for small, large in zip(*results, strict=True))
    row(f"{len(names):,} tenants, ten times the records", f"peak memory {memory:.2f}x; committed {committed:.2f}x, served {served:.2f}x")


PARTS = {"lag": measure_lag, "many": compare_sizes}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="the parts to run")
    parser.add_argument("--tenants", type=int, default=1_000, help="the number of tenants")
    parser.add_argument("--records", type=int, default=1_000_000, help="the records of all tenants at the larger size")
    parser.add_argument("--rate", type=int, default=3_000, help="the writes per second of the part lag")
    parser.add_argument("--seconds", type=int, default=65, help="the duration of those writes")
    parser.add_argument("--interval", default="5s", help="the time between two increments")
    parser.add_argument("--members", type=int, choices=[1, 3], default=3, help="the members of each shard of the standby")
    parser.add_argument("--mode", choices=["promote", "force"], default="promote", help="the kind of promotion")
    parser.add_argument("--directory", type=Path, default=built("kvnode").parent, help="a directory on the disk under test")
    options = parser.parse_args()
    if min(options.tenants, options.rate, options.seconds) < 2 or options.records < 10 * options.tenants:
        parser.error("--tenants, --rate and --seconds must be at least 2, and --records at least 10 for each tenant")
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    print("| scenario | result |\n|---|---|")
    for part in options.only:
        with tempfile.TemporaryDirectory(prefix="standby-", dir=options.directory) as directory, Regions(Path(directory)) as regions:
            PARTS[part](regions, options)


if __name__ == "__main__":
    main()
