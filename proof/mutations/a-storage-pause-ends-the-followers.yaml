proves: no member exits or leaves the Service while the leader's disk hangs too
file: node/src/raft/leadership/disk_stall.rs
find: " && !space.is_stalled(leader)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::disks::members_whose_disks_all_hang"]
