proves: a snapshot that came differently than it was sent is refused
file: node/src/state/snapshot/receiver.rs
find: |2-
          if found != digest {
replace: |2-
          if false {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::snapshot"]
