proves: a member's caches leave space for the data that it keeps in memory
file: node/src/lifecycle/memory_limit.rs
find: "=> total - size,"
replace: "=> total,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "lifecycle::memory_limit"]
