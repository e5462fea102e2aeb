proves: no pod starts a newer image beside members of 0.1.0
file: operator/src/cluster/stop_all.rs
find: "observed.members.len() > 1"
replace: "observed.members.len() > 7"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::release_0_1::newer_image_is_not_rolled_out_to_running_members"]
