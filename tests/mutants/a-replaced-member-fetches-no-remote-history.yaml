proves: a feed that a replaced member cannot serve is served by another
file: node/src/raft/remote_history.rs
find: "(request.before_ms.is_some() || changes.after > request.after).then_some(changes)"
replace: "None.or(changes.changes.is_empty().then_some(changes))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::remote_history"]
