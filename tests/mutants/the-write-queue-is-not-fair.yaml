proves: a write does not wait for another tenant's backlog
file: node/src/raft/write/queue.rs
find: "(prepared.payer(), prepared.bytes().len() > LARGE_BYTES)"
replace: "(None, prepared.bytes().len() > LARGE_BYTES)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
