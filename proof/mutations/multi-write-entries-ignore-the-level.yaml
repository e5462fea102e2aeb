proves: no multi-write entry is proposed below the feature level that it needs
file: node/src/raft/write/queue.rs
find: "if batching { MAX_ENTRY_RECORDS } else { 0 }"
replace: "if batching { MAX_ENTRY_RECORDS } else { MAX_ENTRY_RECORDS - 1 }"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
