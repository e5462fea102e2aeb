proves: the tests detect a stale read from a stopped and replaced leader that skips the quorum check
file: node/src/raft/read/linearizable.rs
find: |2-
      match core.raft.get_read_log_id(option).await {
replace: |2-
      if let Some(applied) = core.views.latest().applied() {
          return ReadIndex::At { index: applied.index, stamp_ms };
      }
      match core.raft.get_read_log_id(option).await {
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-proof, --test, faults, --, "frozen::a_leader_that_was_stopped_serves_no_stale_read"]
environment: {KVFLEET_FREEZES: "40"}
minutes: 10
