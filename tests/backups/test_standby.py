"""The main path of a standby. The slower cases are in the folder `standby`."""

from backups.standby.regions import different_keys, export, interrupt_a_round
from moves.paged import ELEMENTS


def test_standby_follows_restarts_and_serves_the_same_password_after_a_loss(regions):
    names = ["acme", "idle", "shop"]
    acme, _, shop = regions.start(names).tenants.values()
    shop.client().rpush("jobs", *ELEMENTS)
    first = regions.following()
    assert first.logged("loaded") == names
    assert acme.through(regions.standby[0]).request("GET", "keys/first").status_code == 401
    storage_ids = regions.storage_ids()
    first.terminate()
    assert regions.storage_ids() == storage_ids

    acme.put(second="2")
    acme.client().delete("first")
    shop.client().lpop("jobs")
    second = regions.following()
    second.terminate()
    acme.put(third="3")
    regions.back_up()
    expected = {name: export(tenant) for name, tenant in regions.tenants.items()}
    acme.put(lost="with the primary")
    regions.primary[0].member().kill()

    promotion = regions.follower("force")
    assert regions.differences(promotion) == {name: [] for name in names}
    assert (promotion.finish()["warnings"], second.logged("loaded"), promotion.logged("loaded")) == ([], [], [])
    for name, tenant in regions.tenants.items():
        assert different_keys(expected[name], export(tenant.through(regions.standby[0]))) == []
    assert shop.through(regions.standby[0]).client().lpop("jobs") == ELEMENTS[1]


def test_interrupted_round_leaves_every_collection_at_the_sealed_point(regions):
    client = regions.start().tenants["acme"].client()
    fields = [b"field-%d" % number for number in range(1_000)]
    client.hset("hash", mapping=dict.fromkeys(fields, "x" * 30))
    client.rpush("list", *ELEMENTS)

    def change(attempt):
        client.hset("hash", mapping=dict.fromkeys(fields, "y" * (100 + attempt)))
        client.rpush("list", "pushed")

    follower = regions.following()
    interrupt_a_round(regions, follower, follower.kill, change)
    promotion = regions.force_without_repository()
    assert (promotion.warned("stale", "acme"), promotion.warned("incomplete", "acme")) == (True, False)
    assert regions.differences(promotion) == {"acme": [], "other": []}
    promoted, values = regions.adopt("acme").client(), dict.fromkeys(fields, b"z" * 300)
    promoted.hset("hash", mapping=values)
    assert (promoted.hgetall("hash"), promoted.lpop("list")) == (values, ELEMENTS[0])


def test_planned_promotion_has_the_writes_that_followed_a_cancelled_switchover(regions):
    for name in regions.start().tenants:
        regions.set_access(name, "ReadOnly")
    regions.following().terminate()
    regions.set_access("acme", "ReadWrite")
    regions.tenants["acme"].put(**{f"late-{number}": "acknowledged" for number in range(100)})
    regions.set_access("acme", "ReadOnly")
    promotion = regions.follower("promote")
    promotion.wait_for("the request for proof", lambda status: "new recovery points" in (status["waiting"] or ""))
    regions.agent()
    regions.assert_promoted(promotion)["acme"].put(after="the promotion")
