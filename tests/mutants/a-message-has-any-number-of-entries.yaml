proves: maxBatch bounds the entries of a message between members
file: node/src/raft/settings.rs
find: "max_payload_entries: self.max_batch.min(MAX_APPEND_ENTRIES),"
replace: "max_payload_entries: MAX_APPEND_ENTRIES,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::append_batching"]
