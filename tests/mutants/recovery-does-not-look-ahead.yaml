proves: an unreadable group with a later one behind it is damage, not a torn tail
file: node/src/log/recovery.rs
find: |2-
          if frame.group > replay.group + 1 {
replace: |2-
          if frame.group > u64::MAX - 1 {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::damage"]
