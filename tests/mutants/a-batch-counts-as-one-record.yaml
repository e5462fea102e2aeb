proves: the records in one log entry are bounded, because every member applies all of them at once
file: node/src/raft/write/prepared.rs
find: "records: (write.checks.len() + write.all_operations().count() + write.victims.len()).max(1),"
replace: "records: 1,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
