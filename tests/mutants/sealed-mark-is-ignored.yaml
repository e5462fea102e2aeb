proves: a log whose newest segment is missing is refused
file: node/src/log/recovery.rs
find: |2-
      if mark.sealed {
replace: |2-
      if false {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::damage"]
