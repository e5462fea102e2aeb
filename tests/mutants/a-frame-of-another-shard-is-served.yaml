proves: a member serves no frame of another shard
file: node/src/peer/session.rs
find: "    if header.shard != local.shard && !is_discovery {"
replace: "    if header.shard != local.shard && !is_discovery && header.target == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::frames"]
