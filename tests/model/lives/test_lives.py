"""No sequence of recoveries and faults loses a write without consent. docs/internals/testing.md describes the test and its variables."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.sizes import IS_FULL, seeds

pytestmark = pytest.mark.lives

#: The first eight steps of this seed have an upgrade, a restore that is sent again after its shard is removed, an interrupted round,
#: and both promotions.
SEEDS = seeds(1, first=1111)
STEPS = 15 if IS_FULL else 8
PARALLEL = 6


def run_life(seed):
    """Returns the life's failure or None, and its counts. Unlike `tmp_path`, the directory of a failed life outlasts later runs."""
    directory, started = Path(tempfile.mkdtemp(prefix=f"kvfleet-life-{seed}-")), time.monotonic()
    log, counts_file = directory / "life.log", directory / "counts.json"
    with log.open("w") as file:
        code = subprocess.call([sys.executable, "-m", "model.lives", directory, str(seed), str(STEPS)], stdout=file, stderr=file)
    counts = Counter(json.loads(counts_file.read_text()) if counts_file.exists() else {})
    if code == 0:
        print(f"seed {seed}: passed in {time.monotonic() - started:.0f} s", flush=True)
        shutil.rmtree(directory)
        return None, counts
    text = log.read_text()
    summary = [line for pattern in ("step .*", r"[\w.]*(?:Error|Expired)\b.*") for line in re.findall(f"(?m)^{pattern}", text)[-1:]]
    print(f"seed {seed}: FAILED, see {log}: {': '.join(summary):.400}", flush=True)
    return text, counts


def test_no_life_loses_a_write_without_consent():
    with ThreadPoolExecutor(PARALLEL) as pool:
        results = dict(zip(SEEDS, pool.map(run_life, SEEDS), strict=True))
    for name, count in sorted(sum((counts for _, counts in results.values()), Counter()).items()):
        print(f"{count:7} {name}")
    failed = [seed for seed, (failure, _) in results.items() if failure is not None]
    print(f"{len(SEEDS) - len(failed)} of {len(SEEDS)} lives passed, in {sum(os.times()[2:4]):.0f} s of CPU time")
    assert not failed, f"To repeat the first: KVFLEET_SEED={failed[0]} make test-lives SIZE=full\n{results[failed[0]][0]}"
