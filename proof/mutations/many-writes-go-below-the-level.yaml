proves: below its level no entry of many writes is proposed
file: node/src/raft/write/queue.rs
find: "if batching { MAX_ENTRY_RECORDS } else { 0 }"
replace: "if batching { MAX_ENTRY_RECORDS } else { MAX_ENTRY_RECORDS - 1 }"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
