"""Runs the program that dev/test-install builds from the packaged Rust client."""

import subprocess

from harness.programs import TIMEOUT, built


def test_tour_writes_and_reads(member):
    environment = {"KVFLEET_ENDPOINT": member.endpoint("acme"), "KVFLEET_TOKEN": member.tokens["acme"]}
    assert "get: hello\n" in subprocess.check_output([built("tour")], env=environment, text=True, timeout=TIMEOUT)
