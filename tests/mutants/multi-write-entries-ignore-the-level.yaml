proves: no multi-write entry is proposed below the feature level that it needs
file: node/src/raft/write/queue.rs
find: "EntryLimit::OneCommand => Duration::ZERO,"
replace: "EntryLimit::OneCommand => Duration::MAX,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
