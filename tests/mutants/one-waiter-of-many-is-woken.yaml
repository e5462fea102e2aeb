proves: every task that waits for the caches is woken when they are synced
file: operator/src/runtime/caches.rs
find: "        synced.send_replace(true);"
replace: "        std::mem::forget(synced);"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::tests::sync_wakes_all_waiters"]
