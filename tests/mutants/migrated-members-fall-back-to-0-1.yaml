proves: the fallback of a rollout never returns to 0.1.0 once a newer image may have started
file: operator/src/cluster/plan/migration.rs
find: "release_0_1::is_image(observed, &good.image)"
replace: "good.image.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::release_0_1::failed_upgrade_is_rolled_back_only_by_the_user"]
