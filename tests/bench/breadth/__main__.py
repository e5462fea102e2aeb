"""Measures the CPU time of every kind of operation, beside a baseline. Fails if a cell fails."""

import argparse
import os
import re
import resource
import sys
import tempfile
import time
from pathlib import Path

from harness.programs import built

from . import servers
from .measure import measure
from .pairs import PAIRS
from .report import Report
from .row import BASELINE, KVFLEET, Cell
from .rows import ROWS

TENANTS = (1, 50)
#: The operations in flight in a small cell, and in a large one.
CLIENTS = (50, 8)


def positive(text):
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_arguments():
    parser = argparse.ArgumentParser(prog="breadth", description=__doc__)
    parser.add_argument("kvnodes", nargs="*", type=Path, help="the binaries to compare (default: KVNODE_BIN)")
    parser.add_argument("--only", default="", metavar="REGEX", help="run only the rows whose titles match; 'threshold' matches all pairs")
    parser.add_argument("--rounds", type=positive, default=1, help="print the medians of this many rounds (default: 1)")
    parser.add_argument("--seconds", type=float, default=0.03, help="the shortest load of a cell (default: 0.03)")
    parser.add_argument("--members", type=int, choices=(1, 3), default=1, help="the members of each shard (default: 1)")
    parser.add_argument("--directory", default=os.environ["CARGO_TARGET_DIR"], help="a directory on the disk under test")
    return parser.parse_args()


def columns(rows):
    """Returns the cells of each combination of size and tenants."""
    return [
        [Cell(row, row.sizes[index], tenants, row.clients or clients) for row in rows if index < len(row.sizes)]
        for index, clients in enumerate(CLIENTS)
        for tenants in TENANTS
    ]


def run(cells, arguments, binaries, samples):
    """Measures the cells on new servers. The binaries take turns at being the first."""
    tenants = max(cell.tenants for cell in cells)
    with (
        tempfile.TemporaryDirectory(prefix="breadth-", dir=arguments.directory) as directory,
        servers.start(Path(directory), binaries, arguments.members, tenants) as (redis, *shards),
    ):
        for number, cell in enumerate(cells):
            baseline, *results = samples.setdefault(cell, [[] for _ in range(1 + len(shards))])
            runs = [(shard, KVFLEET, rounds) for shard, rounds in zip(shards, results)]
            turn = (number + len(baseline)) % len(runs)
            # The baseline comes first, because the plugin copies its data. That of a client calls kvfleet.
            for server, side, rounds in [(shards[0] if cell.row.language else redis, BASELINE, baseline), *runs[turn:], *runs[:turn]]:
                rounds.append(measure(server, cell, side, arguments.seconds))


def main():
    arguments = parse_arguments()
    binaries = [path.absolute() for path in arguments.kvnodes] or [built("kvnode")]
    rows = [row for row in ROWS if re.search(arguments.only, row.title)]
    pairs = [pair for pair in PAIRS if re.search(arguments.only, f"threshold: {pair.title}")]
    if not rows and not pairs:
        sys.exit(f"no title matches {arguments.only}")
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    table = columns(rows)
    samples = {}
    for number in range(1, arguments.rounds + 1):
        for cells in filter(None, [*table, [cell for pair in pairs for cell in (pair.below, pair.above)]]):
            start = time.monotonic()
            run(cells, arguments, binaries, samples)
            print(f"round {number}: {len(cells)} cells in {time.monotonic() - start:.0f} s", file=sys.stderr)

    report = Report([str(path) for path in arguments.kvnodes] or ["kvnode"], samples)
    print(report.format([cell for row in rows for column in table for cell in column if cell.row is row], pairs))
    sys.exit(f"failed measurements: {report.failures()}" if report.failures() else 0)


main()
