proves: a record that was read stays when a colder one can go
file: node/src/raft/lru/pool.rs
find: "if read || view.written_at("
replace: "let _ = read; if view.written_at("
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::evicting"]
