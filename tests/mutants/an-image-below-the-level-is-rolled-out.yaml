proves: an image that cannot read the data restarts no member
file: operator/src/cluster/plan/rollout.rs
find: "if level > max_level"
replace: "if level > max_level + 1"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::image_that_cannot_read_the_data_restarts_no_member"]
