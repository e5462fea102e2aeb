proves: no member applies an entry that its own log does not have on disk
file: node/src/raft/engine/state_machine.rs
find: "matches!(durable, DurableEnd::Below(end) if last < *end)"
replace: "matches!(durable, DurableEnd::Below(end) if last < *end || last >= *end)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::storage_suite::entry_is_not_applied_before_it_is_locally_durable"]
