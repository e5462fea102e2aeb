proves: a heavy tenant's long requests do not all hold a thread at the same time
file: node/src/limits/scheduler/gate.rs
find: queue.push_front(tenant, SLICE,
replace: queue.push(tenant, SLICE,
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "limits::scheduler"]
