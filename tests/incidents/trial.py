"""Stages incidents for someone who does not know them: dev/pytest --python -m incidents.trial DIRECTORY [--seed N]

Each line on stdin ends the current incident and starts another. A line is the name of an incident, or `next` for the next one in a shuffled
order. The end of stdin, or the line `quit`, stops the cluster.

The output has only the way to reach the cluster, and a line when an incident is ready. The solutions are in DIRECTORY/answers.jsonl.
"""

import argparse
import contextlib
import dataclasses
import itertools
import json
import random
import shlex
import sys
import tempfile
from pathlib import Path

from harness.programs import CACHE, built
from incidents.cluster import running_cluster
from incidents.staging import INCIDENTS, staged


def write_access(directory, cluster):
    """Fills a directory with kubectl, the plugin and a kubeconfig. Returns the shell command that uses them."""
    (directory / "kubectl").symlink_to(CACHE / "kubernetes/kubectl")
    (directory / "kubectl-kv").symlink_to(built("kubectl-kv"))
    (directory / "kubeconfig").write_text(cluster.kubeconfig.read_text())
    quoted = shlex.quote(str(directory))
    return f"export KUBECONFIG={quoted}/kubeconfig PATH={quoted}:$PATH"


def serve(cluster, seed, answers):
    shuffled = itertools.cycle(random.Random(f"{seed} order").sample(list(INCIDENTS), len(INCIDENTS)))
    numbers = itertools.count(1)
    with contextlib.ExitStack() as current:
        for line in map(str.strip, sys.stdin):
            if line == "quit":
                return
            name = next(shuffled) if line == "next" else line
            if name not in INCIDENTS:
                print(f"unknown incident {name!r}: enter next, quit, or one of {', '.join(INCIDENTS)}", file=sys.stderr)
                continue

            current.close()
            culprit = current.enter_context(staged(cluster, name, seed))
            number = next(numbers)
            print(json.dumps({"round": number, "seed": seed, "incident": name, **dataclasses.asdict(culprit)}), file=answers, flush=True)
            print(f"round {number} is ready", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path, help="a new directory for the members' files and the answers")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="chooses the order and the culprits")
    options = parser.parse_args()
    directory = options.directory.absolute()
    if directory.exists():
        parser.error(f"{directory} exists: name a new directory")
    directory.mkdir(parents=True)

    with running_cluster(directory, random.Random(options.seed)) as cluster, tempfile.TemporaryDirectory(prefix="kvfleet-") as access:
        print(write_access(Path(access), cluster), flush=True)
        with (directory / "answers.jsonl").open("w") as answers:
            serve(cluster, options.seed, answers)


if __name__ == "__main__":
    main()
