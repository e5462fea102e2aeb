"""Pairs of cells that should cost about the same: just below and just above a threshold, or with and without a condition."""

from dataclasses import dataclass

from model import thresholds

from . import rows
from .row import Cell, Row

MIB = 1 << 20


@dataclass(frozen=True)
class Pair:
    title: str
    below: Cell
    above: Cell


def sizes(title, below, above, *steps, clients=8, **options):
    row = Row(title, (below, above), *steps, **options)
    return Pair(f"{title}, {below:,} and {above:,}", Cell(row, below, 1, clients), Cell(row, above, 1, clients))


def around(title, threshold, *steps, **options):
    """Leaves a margin, because a limit may also count keys, headers or encoding."""
    margin = max(threshold // 16, 1)
    return sizes(title, threshold - margin, threshold + margin, *steps, **options)


def tenants(title, below, above, size, *steps, clients):
    row = Row(title, (size,), *steps)
    return Pair(f"{title}, {below} and {above} tenants", Cell(row, size, below, clients), Cell(row, size, above, clients))


def variants(size, clients, below, above):
    return Pair(f"{above.title}, over {below.title}", Cell(below, size, 1, clients), Cell(above, size, 1, clients))


def distinct(values):
    """Omits a value that is within the margin of a smaller one."""
    kept = []
    for value in values:
        if not kept or value > kept[-1] * 17 / 16:
            kept.append(value)
    return kept


#: Every size and count of the code that a single request can cross. Most constants below 1 KiB are overheads.
SIZES = distinct(size for size in thresholds.SMALL_SIZES + thresholds.LARGE_SIZES if 1 << 10 <= size <= 4 * MIB)
COUNTS = distinct(count for count in [8, 16, *thresholds.COUNTS] if count < 5_000)
#: `batchGet` refuses more than 1,000 keys.
REST_COUNTS = [count for count in COUNTS if count < 1_000]

MEDIUM_HASHES = "HSET medium:$c <<field-$j 1000000000000000 >>"
INCREMENT_MEDIUM = "HINCRBY medium:$c field-$r 1"
#: Release 0.7.0 pages medium collections once a tenant has rewritten 8 MiB of them.
REWRITES = [MEDIUM_HASHES, *(f"HINCRBY medium:$c field-{number} 1" for number in range(8))]
READ_FEED = ("GET $T/changes?since=1&limit=1", "")
TOGGLE_BITS = " | ".join(["MULTI", *[rows.TOGGLE_BIT] * 50, "EXEC"])

PAIRS = [
    # The first two count all keys of the tenant.
    sizes("DBSIZE, keys", 10, 950, "DBSIZE", data=[rows.RECORDS]),
    sizes("DBSIZE, keys", 990, 1_010, "DBSIZE", data=[rows.RECORDS]),
    *(around("put and get, bytes", size, rows.PUT, rows.GET, clients=8 if size < MIB else 1) for size in SIZES),
    *(around("SET and GET, bytes", size, rows.PUT[1], rows.GET[1], clients=8 if size < MIB else 1) for size in SIZES),
    *(around("batch and batchGet, keys", count, rows.BATCH, rows.BATCH_GET, data=[rows.RECORDS], clients=2) for count in REST_COUNTS),
    *(around("MSET and MGET, keys", count, rows.MSET, rows.MGET, data=[rows.RECORDS], clients=2) for count in COUNTS),
    *(around("pipeline of GET, commands", count, "<<GET k/$j | >>PING", data=[rows.RECORDS], clients=2) for count in (64, 256, 1_024)),
    around("importRecords, lines", 500, rows.IMPORT, clients=2),
    around("deleteKeys, keys", 1_000, rows.DELETE_RANGE, before=[rows.MSET], clients=1),
    around("getKey with gzip, bytes", 1 << 10, (rows.GET[0] + " Accept-Encoding:gzip", rows.GET[1]), data=[rows.STRING]),
    around("REST push and pop, elements", 40, rows.PUSH, rows.POP, data=[rows.QUEUE], clients=1),
    around("RPUSH and LPOP, elements", 40, "RPUSH list:$n element-$i-$i", "LPOP list:$n", data=[rows.LIST], clients=1),
    around("XADD with MAXLEN, entries", 400, "XADD stream:$n MAXLEN $n * field value-$r", data=[rows.STREAM], clients=1),
    around("PFCOUNT, elements", 1_650, "PFCOUNT sketch:$n sketch:$n", data=[rows.SKETCH]),
    around("ZREMRANGEBYRANK, members", 256, "ZREMRANGEBYRANK zset:$n 1 -2", before=[rows.SORTED_SET], clients=1),
    # A hash of 1 KiB, 16 KiB, 32 KiB and 1 MiB.
    *(
        around(f"{command.split()[0]}, fields", fields, command, data=[rows.HASH], clients=1)
        for command in ("HGET hash:$n field-$r", rows.INCREMENT_FIELD)
        for fields in (34, 530, 1_050, 32_000)
    ),
    sizes("SETRANGE, bytes", 500, 500_000, "SETRANGE string:$n:$c 50 $i", data=[rows.STRING]),
    sizes("SETBIT, bytes", 500, 500_000, rows.TOGGLE_BIT, data=[rows.STRING]),
    sizes("100 SETBIT in a transaction, bytes", 500, 500_000, TOGGLE_BITS, data=[rows.STRING], clients=1),
    variants(100, 64, Row("a put", (), rows.PUT), Row("a REST pop", (), rows.POP, data=[rows.QUEUE], before=[rows.PUSH])),
    variants(
        12_000,
        8,
        Row("HINCRBY in a hash of 400 KB", (), INCREMENT_MEDIUM, data=REWRITES),
        Row("HINCRBY after a read of the feed", (), INCREMENT_MEDIUM, data=[*REWRITES, READ_FEED]),
    ),
    sizes("a put that one feed watches, feeds", 1, 1_000, rows.WATCHED_PUT, listener=rows.feed("watched/$c"), clients=1),
    sizes("distinct scripts in turn", 240, 272, rows.script("return $r", "0"), clients=1, data=["<<EVAL return\t$j 0 | >>PING"]),
    # These come last, because a member treats a tenant differently for a while after another one was active.
    tenants("put", 1, 2, 100, rows.PUT, clients=50),
    tenants("script", 8, 9, 2, rows.CALLS, clients=1),
    tenants("SET", 30, 34, 100, rows.PUT[1], clients=34),
]
