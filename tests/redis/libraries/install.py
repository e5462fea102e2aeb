"""Installs the libraries in the target directory."""

import filecmp
import os
import shutil
import subprocess
import sys
from pathlib import Path

SOURCES = {
    "python": ["requirements.txt", "jobs.py"],
    "node": ["package.json", "package-lock.json", "jobs.mjs"],
    "go": ["go.mod", "go.sum", "jobs.go"],
    "java": ["pom.xml", "Jobs.java"],
    "ruby": ["jobs.rb"],
    "sidekiq7": ["install-sidekiq"],
    "sidekiq8": ["install-sidekiq"],
}
INSTALL = {
    "python": [[sys.executable, "-m", "venv", "."], ["bin/pip", "install", "--quiet", "--no-compile", "-r", "requirements.txt"]],
    "node": [["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"]],
    "go": [["go", "build", "-buildvcs=false", "-o", "jobs"]],
    "java": [
        ["mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=lib"],
        ["javac", "-encoding", "UTF-8", "-cp", "lib/*", "Jobs.java"],
    ],
    "ruby": [],
    "sidekiq7": [["./install-sidekiq", "7", "trixie"]],
    "sidekiq8": [["./install-sidekiq", "8", "forky"]],
}


def has_copy(file, directory):
    return (directory / file.name).exists() and filecmp.cmp(file, directory / file.name)


def installed(name):
    """Returns a directory with the sources of a language or a Sidekiq version, and the libraries that they need."""
    directory = Path(os.environ["CARGO_TARGET_DIR"], "redis-libraries", name)
    sources = [Path(__file__).with_name(file) for file in SOURCES[name]]
    if (directory / "installed").exists() and all(has_copy(file, directory) for file in sources):
        return directory
    if directory.exists():
        shutil.rmtree(directory)
    directory.mkdir(parents=True)
    for file in sources:
        shutil.copy2(file, directory)
    for command in INSTALL[name]:
        subprocess.run(command, cwd=directory, check=True)
    (directory / "installed").touch()
    return directory
