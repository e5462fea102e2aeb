proves: each write of an entry gets its own response
file: node/src/raft/write/in_flight.rs
find: for (write, response) in writes.into_iter().zip(written.data.0) {
replace: for (write, response) in writes.into_iter().zip(written.data.0.into_iter().rev()) {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::write_batching"]
