proves: a write has ended before a standby takes over
file: operator/src/runtime/lease/guard.rs
find: |2-
  Ok(remaining + self.duration / 4)
replace: |2-
  Ok(remaining + self.duration)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::guard::tests::a_write_ends"]
