"""Imports the output of etcdctl."""

import subprocess

import pytest
from harness.cli.imports import counts, run_import, ttl, values
from harness.ports import free_ports
from harness.programs import TIMEOUT, tool

RECORDS = {"/a/empty": "", "/a/text": "Zürich\n", "/b/binary": b"\xff\x00\x01"}
DUMP = ("get", "", "--prefix", "-w", "json")


@pytest.fixture
def etcdctl(serve, tmp_path):
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"]
    serve("etcd", *urls, f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}", ready="ready to serve client")
    command = [tool("etcdctl"), f"--endpoints={client}", "--dial-timeout=60s", "--command-timeout=60s"]

    def run(*arguments, stdin=b""):
        return subprocess.run([*command, *arguments], input=stdin, stdout=subprocess.PIPE, env={}, check=True, timeout=TIMEOUT).stdout

    for key, value in RECORDS.items():
        run("put", key, stdin=value) if isinstance(value, bytes) else run("put", key, value)
    return run


def test_keys_and_values_are_decoded(kv, group, etcdctl):
    assert counts(kv("import", "-", "-ojson", stdin=etcdctl(*DUMP))) == (3, 0, 0)
    assert values(group) == RECORDS
    run_import(kv, etcdctl(*DUMP).decode().encode("utf-16"), "--from=etcd", "--prefix=windows")
    assert values(group, prefix="windows") == RECORDS
    assert counts(run_import(kv, etcdctl("get", "absent", "-w", "json"), "-ojson")) == (0, 0, 0)


def test_leases_need_a_ttl_and_keys_must_be_text(kv, group, etcdctl):
    lease = etcdctl("lease", "grant", "900").split()[1]
    etcdctl("put", "/leased", "1", "--lease", lease)
    etcdctl("put", b"/\xff", "1")
    result = run_import(kv, etcdctl(*DUMP), code=2)
    assert 'entry 4, key "/leased": the key has a lease' in result.stderr
    assert r'entry 5, key "/\xff": the key is not UTF-8' in result.stderr
    assert values(group) == {}
    assert counts(run_import(kv, etcdctl(*DUMP), "--ttl=1h", "--skip-invalid", "-ojson", code=8)) == (4, 0, 1)
    assert ttl(group, "/leased") > 3300
    assert ttl(group, "/a/text") is None
    run_import(kv, etcdctl(*DUMP), "--ttl=0", "--skip-invalid", "--yes", code=8)
    assert ttl(group, "/leased") is None


def test_other_output_is_rejected(kv, group, etcdctl, tmp_path):
    etcdctl("snapshot", "save", tmp_path / "snapshot.db")
    for output, cause in [
        (etcdctl(*DUMP, "--limit=2"), "only 2 of 3 keys"),
        (etcdctl(*DUMP, "--keys-only"), "--keys-only"),
        (etcdctl("get", "", "--prefix"), "-w json"),
        ((tmp_path / "snapshot.db").read_bytes(), "etcd snapshot"),
    ]:
        assert cause in kv("import", "-", stdin=output, code=2).stderr
    assert values(group) == {}
    assert counts(run_import(kv, etcdctl(*DUMP, "--limit=2"), "--allow-partial", "-ojson")) == (2, 0, 0)
