"""Extracts and builds the programs of the guide, and talks to a program line by line."""

import contextlib
import os
import queue
import re
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from harness.programs import ROOT, TIMEOUT, background

GO_CLIENT = ROOT / "clients/go"
CONTENDERS = Path(__file__).with_name("contenders")


def code(heading: str, language: str, manual: Path = ROOT) -> str:
    """Returns the only block in this language under a heading of the guide."""
    guide = (manual / "docs/guides/recipes.md").read_text()
    (section,) = [text for text in guide.split("\n## ") if text.startswith(f"{heading}\n")]
    (block,) = re.findall(rf"^```{language}\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    return block


def build_go(directory: Path, *sources: str) -> Path:
    """Checks and builds the sources as a module of their own, which uses the client of this checkout."""

    def run(*command: str) -> str:
        return subprocess.check_output(command, cwd=directory, env=os.environ | {"GOPROXY": "off", "CGO_ENABLED": "0"}, text=True)

    client, go_version = re.match(r"module (\S+)\s+go (\S+)", (GO_CLIENT / "go.mod").read_text()).groups()
    (directory / "go.mod").write_text(f'module example\ngo {go_version}\nrequire {client} v0.0.0\nreplace {client} => "{GO_CLIENT}"\n')
    for number, source in enumerate(sources):
        (directory / f"source{number}.go").write_text(source)

    assert run("gofmt", "-d", ".") == ""
    run("go", "vet", ".")
    run("go", "build", "-o", "program", ".")
    return directory / "program"


def contender_commands(directory: Path) -> dict[str, list[str | Path]]:
    """Returns the command of each kind of contender. test_contention.py describes their arguments and input."""
    return {
        "go": [build_go(directory, (CONTENDERS / "contender.go").read_text())],
        "blocking": [sys.executable, CONTENDERS / "blocking.py"],
        "asyncio": [sys.executable, CONTENDERS / "asynchronous.py"],
        "rust": [Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"), "debug/examples/lock")],
    }


class Program:
    """A running program. Its standard error goes to the test's."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        #: The lines of standard output, and then None.
        self.lines: queue.Queue[str | None] = queue.Queue()
        self.reader = threading.Thread(target=self._collect, daemon=True)
        self.reader.start()

    def _collect(self) -> None:
        for line in self.process.stdout:
            self.lines.put(line.rstrip("\n"))
        self.lines.put(None)

    def read(self) -> str:
        line = self.lines.get(timeout=TIMEOUT)
        assert line is not None, f"{self.process.args} has exited with {self.process.wait(TIMEOUT)}"
        return line

    def ask(self, command: str) -> str:
        print(command, file=self.process.stdin, flush=True)
        return self.read()


@contextlib.contextmanager
def running(command: Sequence[str | Path], env: dict[str, str]) -> Iterator[Program]:
    """Starts a program, and kills it at the end of the block."""
    with background(command, env=env | {"PYTHONUNBUFFERED": "1"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        program = Program(process)
        try:
            yield program
        finally:
            process.kill()
            program.reader.join(TIMEOUT)
