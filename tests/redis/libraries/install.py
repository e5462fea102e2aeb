"""Installs the libraries in the target directory."""

import filecmp
import os
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).parent
#: The files that an installation needs in addition to those of jobs/NAME.
EXTRA_FILES = {
    "java": ["../../../docs/api/redis-tracking.md"],
    "php": ["unpack-debian"],
    "rails": ["unpack-debian"],
    "sidekiq7": ["install-sidekiq"],
    "sidekiq8": ["install-sidekiq"],
}
PIP = [[sys.executable, "-m", "venv", "."], ["bin/pip", "install", "--quiet", "--no-compile", "-r", "requirements.txt"]]
INSTALL = {
    "python": PIP,
    "arq": PIP,
    "node": [["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"]],
    "go": [["go", "build", "-buildvcs=false", "-o", "jobs"]],
    "java": [
        ["mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=lib"],
        ["sed", "-n", "/^```java/,/^```$/{/^```/!w LettuceCache.java\n}", "redis-tracking.md"],
        ["javac", "-encoding", "UTF-8", "-cp", ".:lib/*", "Jobs.java", "Backlogs.java", "CacheReader.java"],
    ],
    "juicefs": [["./install"]],
    "php": [["./install"]],
    "rails": [["./unpack-debian", "puma", "ruby-actioncable", "ruby-redis"]],
    "ruby": [],
    "sidekiq7": [["./install-sidekiq", "7", "trixie"]],
    "sidekiq8": [["./install-sidekiq", "8", "forky"]],
}


def has_copy(file, directory):
    return (directory / file.name).exists() and filecmp.cmp(file, directory / file.name)


def installed(name):
    """Returns a directory with the sources and the libraries of an entry of INSTALL."""
    directory = Path(os.environ["CARGO_TARGET_DIR"], "redis-libraries", name)
    sources = [file for file in HERE.glob(f"jobs/{name}/*") if file.is_file()] + [HERE / extra for extra in EXTRA_FILES.get(name, [])]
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
