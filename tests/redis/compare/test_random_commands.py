"""Random commands over the whole command table cause the replies, notifications and state that they cause in Redis 7.0."""

import pytest
from harness.redis_group import RedisGroup
from harness.sizes import seeds

from .differences import ALWAYS_FAIL
from .episode import started_episode

#: The initial numbers of elements. They are just below and above 1 KiB and 16 KiB, and 3,000 need three levels of pages.
SIZES = {"flat": [4, 12, 0, 4, 150, 6, 30], "paged": [120, 3000, 12, 220, 20, 120, 20]}
#: The number of random commands between two comparisons of the state.
STEP = 150
MAX_ATTEMPTS = 30


@pytest.fixture
def tenant(storage, new_tenant, tmp_path):
    """`flat` goes through a follower with the default thresholds, and `paged` to a single member with the lowest."""
    if storage == "flat":
        yield new_tenant()
    else:
        with RedisGroup(tmp_path, size=1, flags=["--redis-page-above=1Ki"]) as group:
            yield group.new_tenant()


@pytest.mark.interop
@pytest.mark.parametrize("storage", SIZES)
def test_random_commands_behave_as_in_redis(storage, servers, table, tmp_path):
    missing, count, sizes = set(table) - ALWAYS_FAIL, 0, SIZES[storage]
    for seed in seeds(quick=3, full=22):
        size = sizes[seed % len(sizes)]
        with started_episode(servers, table, seed, size, tmp_path) as episode:
            for _ in range(3 if size < 1000 else 1):
                episode.run_random(STEP)
                episode.compare_state()
        missing -= episode.succeeded
        count += episode.count
    # A short run misses some commands by chance.
    for attempt in range(MAX_ATTEMPTS):
        if not missing:
            break
        with started_episode(servers, table, f"extra-{attempt}", sizes[0], tmp_path) as episode:
            for _ in range(10):
                episode.run_each(sorted(missing - episode.succeeded))
            episode.compare_state()
        missing -= episode.succeeded
    assert not missing, "these commands never got a successful reply"
    print(f"{storage}: compared {count} random commands over {len(table)} commands and subcommands")
