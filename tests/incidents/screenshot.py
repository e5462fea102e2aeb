"""Saves the console's page of a busy cluster for the manual: dev/pytest --python -m incidents.screenshot FILE"""

import argparse
import random
import tempfile
import time
from pathlib import Path

from harness.cli.console import chromium, console, signed_in
from incidents.cluster import NAMESPACE, running_cluster
from incidents.members import CLUSTER
from incidents.staging import staged

SEED = 1
#: The charts need this many seconds before the incident, and again after it has been diagnosed.
CHART_SECONDS = 60


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=Path, help="the PNG file to write")
    file = parser.parse_args().file

    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster(Path(directory), random.Random(SEED)) as cluster,
        chromium() as browser,
        console(cluster.kv) as running,
        signed_in(browser, running, viewport={"width": 1440, "height": 1300}) as page,
    ):
        page.goto(f"{running.origin}/clusters/{NAMESPACE}/{CLUSTER}")
        time.sleep(CHART_SECONDS)
        with staged(cluster, "slow_scripts", SEED):
            page.locator(".callout", has_text="runs slow scripts").wait_for()
            time.sleep(CHART_SECONDS)
            page.screenshot(path=file)


if __name__ == "__main__":
    main()
