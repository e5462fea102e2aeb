proves: the time for which a machine was suspended counts against the Lease
file: operator/src/runtime/lease/guard.rs
find: |2-
  .max(self.wall.elapsed().unwrap_or_default())
replace: |2-
  .max(Duration::ZERO)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::guard::tests::either_clock"]
