"""Runs kubectl-kv in an environment of its own."""

import json
import os
import subprocess
from dataclasses import dataclass

import pexpect

from harness.programs import TIMEOUT, background, built


@dataclass
class Result:
    code: int
    stdout: bytes
    stderr: str

    @property
    def text(self):
        return self.stdout.decode()

    def json(self):
        return json.loads(self.stdout)

    def json_lines(self):
        return [json.loads(line) for line in self.stdout.splitlines()]


class Command:
    """`kv("get", "a")` runs the command, and checks that it exits with `code`, unless that is None."""

    def __init__(self, home, **variables):
        self.home = home
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home), "TERM": "xterm", **variables}

    def with_env(self, **variables):
        """Returns a copy with more variables. None removes one."""
        merged = {**self.environment, **variables}
        return Command(self.home, **{name: str(value) for name, value in merged.items() if value is not None})

    def line(self, arguments):
        return [str(built("kubectl-kv")), *(argument if isinstance(argument, bytes) else str(argument) for argument in arguments)]

    def __call__(self, *arguments, code=0, stdin=b"", timeout=TIMEOUT):
        stdin = stdin.encode() if isinstance(stdin, str) else stdin
        done = subprocess.run(
            self.line(arguments), input=stdin, capture_output=True, env=self.environment, cwd=self.home, timeout=timeout, check=False
        )
        result = Result(done.returncode, done.stdout, done.stderr.decode())
        assert code in (None, result.code), f"{arguments} exited with {result.code}, not {code}: {result.stderr}{result.stdout[:2000]!r}"
        return result

    def subject(self, *arguments):
        return self("whoami", "-o", "json", *arguments).json()["subject"]

    def background(self, *arguments, **options):
        """Starts the command with pipes, and kills it at the end of the block."""
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
        return background(self.line(arguments), env=self.environment, cwd=self.home, **options)

    def on_terminal(self, *arguments):
        """Starts the command on a pseudo-terminal."""
        program, *rest = self.line(arguments)
        return pexpect.spawn(program, rest, env=self.environment, cwd=self.home, encoding="utf-8", timeout=TIMEOUT, dimensions=(40, 160))
