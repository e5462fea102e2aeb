"""The largest values of the Redis port keep their bytes through a restore, an export and an import."""

import random

import pytest
from backups.site import Site
from harness.command import Command
from harness.ports import free_ports
from harness.redis_group import Tenant
from harness.redis_wire import Wire

STRING = random.Random(1).randbytes(8 << 20)
ELEMENT = STRING[: 3 << 20]


@pytest.fixture
def site(tmp_path):
    created = Site(tmp_path / "site", tmp_path / "repository")
    created.flags = ["--memory-limit=512Mi"]
    (created.members[0].redis,) = free_ports(1)
    with created:
        created.use_longest_timeout()
        yield created


def connect(site):
    return Wire(Tenant("acme", site.token(), ()).through(site.members[0]))


@pytest.mark.slow
def test_restore_has_the_same_bytes(site):
    wire = connect(site)
    assert wire.pipeline(["SET", "copied", STRING], ["HSET", "hash", "copied", ELEMENT]) == ["+OK", ":1"]
    site.back_up()
    assert wire.pipeline(["SET", "later", STRING[::-1]], ["HSET", "hash", "later", ELEMENT[::-1]]) == ["+OK", ":1"]
    site.back_up()
    assert wire("DEL copied later hash") == ":3"

    site.run("restore")
    assert connect(site).pipeline("MGET copied later", "HVALS hash") == [[STRING, STRING[::-1]], [ELEMENT, ELEMENT[::-1]]]


@pytest.mark.slow
def test_import_of_an_export_has_the_same_bytes(site, tmp_path):
    wire, kv = connect(site), Command(tmp_path, **site.env())
    # JSON takes six bytes for each of these characters.
    text = b"\1" * len(STRING)
    writes = [["SET", "binary", STRING], ["SET", "text", text], ["HSET", "hash", "f", ELEMENT], ["ZADD", "ranks", 1, ELEMENT]]
    assert wire.pipeline(*writes) == ["+OK", "+OK", ":1", ":1"]
    kv("export", "-f", "out", timeout=600)
    assert wire("FLUSHDB") == "+OK"

    kv("import", "out", timeout=600)
    assert wire.pipeline("MGET binary text", "HGET hash f", "ZRANGE ranks 0 -1") == [[STRING, text], ELEMENT, [ELEMENT]]
