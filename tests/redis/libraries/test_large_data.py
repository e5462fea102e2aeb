"""Applications keep more in one key than fits in a record, and change more keys at once than a REST batch does by default."""

BATCH = 1000
FLUSH_TAG = """
local keys = redis.call('SMEMBERS', KEYS[1])
for _, key in ipairs(keys) do redis.call('DEL', key) end
redis.call('DEL', KEYS[1])
return #keys
"""


def batches(mapping):
    items = list(mapping.items())
    return [dict(items[start : start + BATCH]) for start in range(0, len(items), BATCH)]


def test_leaderboard_ranks_200_000_players(server):
    client, count = server.client(decode_responses=True), 200_000
    # The factor is prime, so each score occurs once and equals its rank.
    scores = {f"player:{number}": number * 7919 % count for number in range(count)}
    assert sum(client.zadd("board", batch) for batch in batches(scores)) == count
    assert client.zrange("board", 0, -1) == sorted(scores, key=scores.get)
    assert (client.zrank("board", "player:77"), client.zcount("board", 1000, 150_999)) == (scores["player:77"], 150_000)
    client.zincrby("board", count, "player:77")
    assert (client.zrevrange("board", 0, 0), client.zcard("board")) == (["player:77"], count)


def test_hash_has_100_000_addresses(server):
    client, users = server.client(decode_responses=True), {f"user{number}@example.com": str(number) for number in range(100_000)}
    assert sum(client.hset("users", mapping=batch) for batch in batches(users)) == len(users)
    assert client.hgetall("users") == dict(client.hscan_iter("users", count=BATCH)) == users
    assert (client.hdel("users", "user7@example.com"), client.hlen("users")) == (1, len(users) - 1)


def test_script_flushes_a_cache_tag_of_1500_keys(server):
    client = server.client()
    transaction = client.pipeline().set("untagged", 1)
    for number in range(1500):
        transaction.set(f"page:{number}", "x" * 1000, ex=3600).sadd("tag", f"page:{number}")
    assert all(transaction.execute())
    assert (client.eval(FLUSH_TAG, 1, "tag"), client.keys()) == (1500, [b"untagged"])
