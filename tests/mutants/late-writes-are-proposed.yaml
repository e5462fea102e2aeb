proves: a write whose deadline passed while it waited is not applied, and never proposed
file: node/src/raft/write/queue.rs
find: "self.deadline <= now || self.responder.is_abandoned()"
replace: "self.deadline <= now && self.responder.is_abandoned()"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
