proves: only the holder of the Lease rises above a member's epoch
file: operator/src/runtime/lease/epoch.rs
find: |2-
  self.guard.is_confirmed_after(*told)
replace: |2-
  *told <= Instant::now()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::epoch::tests::"]
