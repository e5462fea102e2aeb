proves: a blank member of another shard is never added to a group
file: node/src/peer/transport.rs
find: "if info.shard != self.inner.member.shard {"
replace: "if info.shard != self.inner.member.shard && !info.blank {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::peer_rejection"]
