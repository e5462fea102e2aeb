proves: a follower's response confirms the leadership only as of the append that it answers
file: node/src/raft/network/pipeline.rs
find: if !is_ambiguous {
replace: if !is_ambiguous || self.is_established {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::network::pipeline"]
