proves: a read on a follower waits until the read index is applied there
file: node/src/raft/read/linearizable.rs
find: core.views.wait_applied(index)
replace: core.views.wait_applied(index.min(0))
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::linearizable_reads"]
