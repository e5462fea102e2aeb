proves: an entry that the state machine has is skipped when the log offers it again
file: node/src/state/machine.rs
find: |2-
              if applied.is_some_and(|applied| id.index <= applied.index) {
replace: |2-
              if applied.is_some_and(|applied| id.index <= applied.index && id.index == u64::MAX) {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::crash"]
