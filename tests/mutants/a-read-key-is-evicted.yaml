proves: a recently read record is not evicted while a colder one exists
file: node/src/raft/lru/pool.rs
find: "if read || view.record_revision("
replace: "let _ = read; if view.record_revision("
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::eviction"]
