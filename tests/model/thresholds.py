"""The sizes and counts at which the code changes its path, read from its constants, so that a new one is tested without an edit here."""

import re

from harness.programs import ROOT

SOURCES = ["api/src", "lib/policy/src", "node/src", "node/core/src", "node/state/src"]
SOURCES += ["backup/src", "clients/rust/src", "cli/src/import", "cli/src/records"]
CONSTANT = re.compile(r"const (\w+): u(?:size|32|64) = ([\d_ <*()+-]+);")


def read():
    for source in SOURCES:
        for file in sorted((ROOT / source).rglob("*.rs")):
            if "tests" not in str(file.relative_to(ROOT)):
                for name, expression in CONSTANT.findall(file.read_text().partition("#[cfg(test)]\nmod tests {")[0]):
                    yield name, eval(expression)


CONSTANTS = list(read())
NAMED = dict(CONSTANTS)
MAX_VALUE, MAX_LIST, MAX_POP = NAMED["VALUE_SIZE_MAX"], NAMED["LIST_LENGTH_DEFAULT"], NAMED["MAX_COUNT"]
#: The value of --redis-page-above.
PAGE_ABOVE = 4096
#: The Redis port pages a collection whose JSON is larger.
PAGED_ABOVE = {"list": 1024, "hash": PAGE_ABOVE, "set": PAGE_ABOVE, "zset": PAGE_ABOVE, "stream": 16 << 10}
#: Removing a range of this many elements rebuilds a collection, if fewer remain.
REBUILD_FROM = 256


def values(names, lowest, highest):
    return sorted({value for name, value in CONSTANTS if re.search(names, name) and lowest <= value <= highest})


SMALL_SIZES = values("BYTES|SIZE|WORK", 128, 64 << 10)
LARGE_SIZES = values("BYTES|SIZE|WORK", (64 << 10) + 1, MAX_VALUE)
COUNTS = values("ITEMS|LINES|RECORDS|ROWS|ELEMENTS|REAP|COUNT|KEYS", 64, 10_000)
assert NAMED["MAX_INLINE_BYTES"] in SMALL_SIZES
assert NAMED["PART_BYTES"] in LARGE_SIZES
assert NAMED["MAX_PAGE_ITEMS"] in COUNTS
