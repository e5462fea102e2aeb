"""Reads support bundles."""

import tarfile


def read_bundle(path):
    """Returns the text of each file, by its path below the bundle's folder."""
    with tarfile.open(path) as archive:
        return {entry.name.split("/", 1)[1]: archive.extractfile(entry).read().decode() for entry in archive}


def files_with(files, text):
    return [path for path, content in files.items() if text in content]
