proves: no member exits or leaves the Service while the leader's disk hangs too
file: node/src/raft/leadership/disk_stall.rs
find: " && !space.is_stalled(leader)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::disk_faults::members_stay_ready_when_all_disks_hang"]
