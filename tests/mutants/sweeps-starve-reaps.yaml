proves: the rows of deleted tenants are removed even while records expire continuously
file: node/src/raft/maintenance/sweep.rs
find: if sweep && !(self.swept_last && reap.is_some()) {
replace: if sweep && !(self.swept_last && reap.is_some() && !sweep_due) {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::maintenance::sweep"]
