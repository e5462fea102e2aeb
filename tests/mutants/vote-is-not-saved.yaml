proves: openraft's storage suite detects an acknowledged vote that cannot be read back
file: node/src/raft/engine/log_store.rs
find: "        self.write_durably(|wal, done| wal.save_vote(vote, done)).await"
replace: |2-
          let _ = vote;
          Ok(())
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::storage_suite::save_vote"]
