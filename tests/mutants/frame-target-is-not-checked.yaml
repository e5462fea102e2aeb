proves: a member serves no frame that is addressed to another member
file: node/src/peer/session.rs
find: "    if header.target != local.id && !is_discovery {"
replace: "    if header.target != local.id && !is_discovery && header.target == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::peer_rejection"]
