proves: only the holder of the Lease rises above a member's epoch
file: operator/src/runtime/lease/epoch.rs
find: "self.guard.is_confirmed_after(*observed_at)"
replace: "*observed_at <= Instant::now()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::epoch::tests::"]
