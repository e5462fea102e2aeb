"""The krew manifest describes the archives of a release."""

import hashlib
import os
import subprocess
import tarfile

import yaml
from harness.programs import ROOT, built


def test_manifest_names_the_archive_its_checksum_and_its_program(tmp_path):
    krew = [ROOT / "dev/release/krew", "https://example.com/team/kvfleet/", tmp_path]
    assert "run dev/release/cli first" in subprocess.run(krew, capture_output=True, text=True, check=False).stderr

    # Compressing a debug build takes long, so a script stands for it.
    program = tmp_path / "program"
    program.write_text(f'#!/bin/sh\nexec "{built("kubectl-kv")}" "$@"\n')
    program.chmod(0o755)
    subprocess.run([ROOT / "dev/release/cli", program, tmp_path], check=True)
    subprocess.run(krew, check=True)

    spec = yaml.safe_load((tmp_path / "kv.yaml").read_text())["spec"]
    [platform], [archive] = spec["platforms"], tmp_path.glob("*.tar.gz")
    assert platform["uri"] == f"https://example.com/team/kvfleet/releases/download/{spec['version']}/{archive.name}"
    assert platform["sha256"] == hashlib.sha256(archive.read_bytes()).hexdigest()
    assert platform["selector"]["matchLabels"] == {"os": "linux", "arch": {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]}
    with tarfile.open(archive) as files:
        assert files.getmember(platform["bin"]).mode & 0o111
        assert "LICENSE" in files.getnames()
