"""Runs one life: `python -m model.lives DIRECTORY SEED STEPS`. It leaves its logs and `counts.json` in the directory."""

import json
import os
import sys
from collections import Counter
from pathlib import Path

from model.lives.deployment import Deployment
from model.lives.life import Life
from model.lives.plan import plan


def main(directory, seed, count):
    previous = os.environ.get("KVFLEET_PREVIOUS")
    steps, size = plan(seed, count, bool(previous)), 3 if seed % 5 == 4 else 1
    has_upgrade, counts = any(step.name == "upgrade" for step in steps), Counter({f"lives with shards of {size}": 1})
    with Deployment(directory, size, Path(previous).absolute() if has_upgrade else None) as deployment:
        try:
            Life(deployment, seed, counts).run(steps)
        except Exception:
            for name, (content, _) in list(deployment.bucket.objects.items()):
                file = directory / "repository" / name
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(content)
            raise
        finally:
            (directory / "counts.json").write_text(json.dumps(counts))


main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
