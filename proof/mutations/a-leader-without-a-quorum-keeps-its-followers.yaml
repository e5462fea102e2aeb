proves: a leader that reaches no quorum stops renewing the leases of its followers
file: node/src/raft/leadership/heartbeats.rs
find: core.silence.tick();
replace: core.silence.reset();
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, a_leader_without_a_quorum_lets_the_lease]
