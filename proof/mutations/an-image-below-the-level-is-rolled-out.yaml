proves: an image that cannot read the data restarts no member
file: operator/src/cluster/plan/rollout.rs
find: "if level > knows_level"
replace: "if level > knows_level + 1"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::played::model::rollouts::an_image_that_cannot"]
