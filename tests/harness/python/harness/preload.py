"""Compiles the C files of this folder into libraries for LD_PRELOAD."""

import atexit
import functools
import shutil
import subprocess
import tempfile
from pathlib import Path


@functools.cache
def library(name: str) -> Path:
    """Returns the library of `NAME.c`, which each process compiles once."""
    directory = tempfile.mkdtemp(prefix="kvfleet-preload-")
    atexit.register(shutil.rmtree, directory)
    path = Path(directory, f"{name}.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", path, Path(__file__).with_name(f"{name}.c"), "-ldl"], check=True)
    return path


def resolver() -> Path:
    """Returns the library that resolves the members' host names."""
    return library("loopback_names")
