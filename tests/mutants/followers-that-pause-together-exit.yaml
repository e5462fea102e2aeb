proves: followers whose disks pause together neither leave the Service nor exit, although the leader has no call that hangs
file: node/src/raft/leadership/disk_stall.rs
find: is_stalled || self.leads_stalled_quorum()
replace: is_stalled || (self.leads_stalled_quorum() && is_stalled)
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-proof, --test, faults, --, "pauses::followers_that_pause_together"]
