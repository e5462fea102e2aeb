proves: whatever waits for the stores is woken when they are full, however many wait
file: operator/src/runtime/caches.rs
find: "        synced.send_replace(true);"
replace: "        std::mem::forget(synced);"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::tests::sync_wakes_all_waiters"]
