proves: a heartbeat never waits for a thread that runs a tenant's request
file: node/src/runtime/machine.rs
find: "Some(raft) => raft.spawn(future),"
replace: Some(_) => tokio::spawn(future),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::threads"]
