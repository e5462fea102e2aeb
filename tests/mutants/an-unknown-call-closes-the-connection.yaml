proves: a call that a member's binary does not support fails without closing the connection
file: node/src/peer/session.rs
find: "(RpcMethod::Unknown(_), _) => reply.refuse(PeerRefusal::Unknown),"
replace: "(RpcMethod::Unknown(_), _) => return Err(\"a call that is not known\".to_owned()),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::frames"]
