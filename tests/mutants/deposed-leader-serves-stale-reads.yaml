proves: a leader that was replaced without knowing it serves no linearizable read
file: node/src/raft/read/linearizable.rs
find: |2-
          Barrier::Quorum => Duration::ZERO,
replace: |2-
          Barrier::Quorum => Duration::from_secs(60),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::consistency::deposed_leader_serves_no_fresh_reads"]
