proves: the time for which a process was stopped does not count as a hung disk
file: node/src/raft/leadership/disk_stall.rs
find: step.min(MAX_SAMPLE)
replace: step.max(MAX_SAMPLE)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::leadership::disk_stall"]
