proves: a response from a member of another shard is rejected
file: node/src/peer/connection.rs
find: "if is_from_target && header.shard != endpoints.shard {"
replace: "if is_from_target && header.shard != endpoints.shard && endpoints.sender == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::frames"]
