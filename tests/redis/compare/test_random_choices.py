"""The comparison checks that a random choice is valid. This checks that every element can be chosen."""

import pytest
from harness.redis_wire import Wire

FILLS = {
    "SRANDMEMBER": "SADD k a b c d",
    "SPOP": "SADD k a b c d",
    "HRANDFIELD": "HSET k a 1 b 1 c 1 d 1",
    "ZRANDMEMBER": "ZADD k 1 a 2 b 3 c 4 d",
    "RANDOMKEY": "MSET a 1 b 1 c 1 d 1",
}
COMMANDS = [f"{name} k {count}".strip() for name in ("SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER") for count in ("", 2, -2)]


@pytest.mark.parametrize("command", [*COMMANDS, "SPOP k", "SPOP k 2", "RANDOMKEY"])
def test_random_choices_cover_all_elements(tenant, command):
    replies = Wire(tenant).pipeline(*[FILLS[command.split()[0]], command] * 100)[1::2]
    assert {one for reply in replies for one in (reply if isinstance(reply, list) else [reply])} == {b"a", b"b", b"c", b"d"}
