"""The size of a run, from KVFLEET_SIZE, KVFLEET_SCALE and KVFLEET_SEED. docs/internals/testing.md describes them."""

import math
import os


def read_is_full() -> bool:
    name = os.environ.get("KVFLEET_SIZE") or "quick"
    if name not in ("quick", "full"):
        raise ValueError(f'KVFLEET_SIZE is "{name}": use quick or full')
    return name == "full"


def read_scale() -> float:
    text = os.environ.get("KVFLEET_SCALE") or "1"
    try:
        scale = float(text)
    except ValueError:
        scale = math.nan
    if not 0 < scale < math.inf:
        raise ValueError(f'KVFLEET_SCALE is "{text}": use a positive number, such as 10')
    return scale


IS_FULL = read_is_full()
SCALE = read_scale()


def scaled(quick: int, full: int | None = None) -> int:
    """Returns the number of rounds, seeds or seconds of this run: `quick` or `full`, times the scale, rounded up.

    Without `full`, both sizes are the same.
    """
    return math.ceil((full if IS_FULL and full is not None else quick) * SCALE)


def seeds(quick: int, full: int | None = None, first: int = 0) -> range:
    """Returns the seeds of this run. With KVFLEET_SEED, they start there, and their number is the scale."""
    if chosen := os.environ.get("KVFLEET_SEED"):
        return range(int(chosen), int(chosen) + scaled(1))
    return range(first, first + scaled(quick, full))
