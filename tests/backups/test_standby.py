"""The main path of a standby. The slower cases are in the folder `standby`."""

from backups.standby.regions import different_keys, export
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
