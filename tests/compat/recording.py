"""Writes the recorded files of a release, and compares responses with them."""

import json
import subprocess
import time
from pathlib import Path
from typing import Any

from harness.programs import RELEASES, tool


def releases_since(version: str) -> list[str]:
    return list(RELEASES)[list(RELEASES).index(version) :]


def create_repositories(home: Path) -> str:
    """Creates the directories `plain` and `encrypted`, and the key `identity.txt`. Returns its recipient."""
    for repository in ("plain", "encrypted"):
        (home / repository).mkdir()
    keygen = tool("age-keygen")
    subprocess.run([keygen, "-o", "identity.txt"], cwd=home, check=True)
    return subprocess.check_output([keygen, "-y", "identity.txt"], cwd=home, text=True).strip()


def write_archive(file: Path, home: str, *paths: str) -> None:
    archive = ["tar", "--create", "--sparse", "--sort=name", "--owner=0", "--group=0", "--use-compress-program=gzip -9n"]
    subprocess.run([*archive, "--file", file, *paths], cwd=home, check=True)


def write_json(file: Path, content: dict[str, Any]) -> None:
    file.write_text(json.dumps({"recordedAt": int(time.time()), **content}, indent=1, ensure_ascii=False) + "\n")


def as_recorded(found: Any, recorded: Any) -> Any:
    """Drops the fields that later versions have added."""
    if isinstance(recorded, dict):
        return {name: as_recorded(found[name], value) for name, value in recorded.items()}
    if isinstance(recorded, list):
        return [as_recorded(*pair) for pair in zip(found, recorded, strict=True)]
    return found
