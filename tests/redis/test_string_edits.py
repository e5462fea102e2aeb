"""A command that edits or reads part of a string does not copy the rest."""

import mmap
import re
from pathlib import Path

import pytest
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire

SIZE = 4 << 20
EDITS = ["SETBIT k {}1 1", "SETRANGE k {} x", "APPEND k {}", "BITFIELD k INCRBY u8 {} 1"]
READS = ["GETBIT k 9", "GETRANGE k 1 2", "STRLEN k", "BITCOUNT k 1 2", "BITPOS k 0 1 2", "BITFIELD_RO k GET u8 0"]


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    """The allocator returns freed memory at once, so page faults count the bytes of large allocations."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MIMALLOC_PURGE_DELAY", "0")
        with RedisGroup(tmp_path_factory.mktemp("string-edits"), size=1) as started:
            started.use_longest_timeout()
            yield started


@pytest.fixture
def wire(tenant):
    wire = Wire(tenant)
    assert wire(f"SETRANGE k {SIZE - 1} x") == f":{SIZE}"
    return wire


def copies(group):
    """Returns the memory that the member has allocated so far, in units of the string's size."""
    fields = Path(f"/proc/{group.members[0].process.pid}/stat").read_text().rpartition(") ")[2].split()
    return int(fields[7]) * mmap.PAGESIZE / SIZE


def read_barriers(group):
    metrics = group.http.get(f"http://127.0.0.1:{group.members[0].metrics}/metrics").text
    return int(re.search(r"^kvfleet_raft_read_barrier_duration_seconds_count (\d+)", metrics, re.MULTILINE)[1])


@pytest.mark.parametrize("edit", EDITS)
def test_edits_of_a_transaction_share_one_copy(group, wire, edit):
    commands = [command for number in range(1, 101) for command in (edit.format(number), READS[number % len(READS)])]
    before = copies(group)
    assert len(wire.pipeline("MULTI", *commands, "EXEC")[-1]) == 200
    assert copies(group) - before < 25


def test_edits_of_a_script_share_one_copy(group, wire):
    before = copies(group)
    assert wire("EVAL", "for i = 1, 100 do redis.call('SETBIT', 'k', i, 1) end return redis.call('BITCOUNT', 'k', 0, 99)", 0) == ":100"
    assert copies(group) - before < 25


def test_reads_of_parts_load_the_string_once(group, wire):
    # Later values push it out of the memtable.
    wire.pipeline(*(f"SETRANGE k{number} {SIZE} x" for number in range(6)))
    before = copies(group)
    assert [wire(read) for read in READS * 20] == [":0", b"\0\0", f":{SIZE}", ":0", ":8", [":0"]] * 20
    assert copies(group) - before < 25


def test_pipelined_reads_of_parts_share_their_barrier(group, wire):
    before = read_barriers(group)
    assert wire.pipeline(*["GETBIT k 9"] * 100) == [":0"] * 100
    assert read_barriers(group) - before < 25


def test_cached_string_follows_every_kind_of_write(group, tenant):
    wire = Wire(tenant)
    wire.pipeline(["SET", "k", "a" * 2_000], ["SET", "other", "d" * 2_000])
    assert wire("GETRANGE k 0 1") == b"aa"
    assert group.request("PUT", "keys/k", tenant.name, content="b" * 2_000).is_success
    assert wire("GETRANGE k 0 1") == b"bb"
    for write, expected in [("SETRANGE k 0 c", b"cb"), ("EXPIRE k 999", b"cb"), ("RENAME other k", b"dd"), ("DEL k", b"")]:
        wire(write)
        assert wire("GETRANGE k 0 1") == expected


def test_aborted_unit_leaves_no_edit(new_tenant):
    wire, value = Wire(new_tenant(maxValueSize=4_000)), b"a" * 2_000
    wire.pipeline(["SET", "k", value], "GETBIT k 0")
    script = "redis.call('SETRANGE', 'k', 2, 'x') redis.call('SETRANGE', 'k', 4000, 'x')"
    transaction = ["MULTI", "SETRANGE k 1 x", "APPEND k x", "SETRANGE k 4000 x", "EXEC"]
    replies = wire.pipeline("APPEND k b", *transaction, ["EVAL", script, 0], "APPEND k c")
    assert all("maxValueSize" in reply for reply in replies[-3:-1])
    assert wire("GET k") == value + b"bc"
