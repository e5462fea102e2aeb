proves: a peer that never sends a hello is disconnected
file: node/src/peer/hello.rs
find: "tokio::time::timeout(HELLO_TIMEOUT, exchange)"
replace: "tokio::time::timeout(HELLO_TIMEOUT * 1_000, exchange)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::hellos"]
