proves: a snapshot that was corrupted in transit is rejected
file: node/src/state/snapshot/receiver.rs
find: |2-
          if found != digest {
replace: |2-
          if false {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::snapshot"]
