proves: a leader that reaches no quorum stops renewing the leases of its followers
file: node/src/raft/leadership/heartbeats.rs
find: core.silence.tick();
replace: core.silence.reset();
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, leader_without_quorum_lets_follower_leases_expire]
