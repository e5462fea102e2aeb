proves: a standby waits for the holder of a deleted Lease
file: operator/src/runtime/lease.rs
find: "return before.map(|before| OtherHolder { version, since, ..before });"
replace: |2-
  return None;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::tests::"]
