proves: a record that was read stays when a colder one can go
file: node/src/raft/lru/pool.rs
find: "if read || view.record_revision("
replace: "let _ = read; if view.record_revision("
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::eviction"]
