"""Times `status -A`. BENCH_CLUSTERS sets the number of clusters."""

import os
import time

from harness.statuses import DEGRADED, cluster

CLUSTERS = int(os.environ.get("BENCH_CLUSTERS", "500"))


def test_many_clusters(command, api, namespace, tmp_path):
    api.apply(namespace, *(cluster(f"fine-{index}") for index in range(CLUSTERS - 1)), cluster("last", DEGRADED))
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path))
    started = time.monotonic()
    text = kv("status", "-A").text
    print(f"\nstatus -A with {CLUSTERS} clusters: {time.monotonic() - started:.2f} s")
    names = [line.split()[1] for line in text.splitlines() if line.startswith(namespace)]
    assert (len(names), names[0]) == (CLUSTERS, "last")
