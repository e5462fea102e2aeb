proves: one tenant's waiting requests leave connections for the others
file: node/src/app/memory.rs
find: "    waiting.try_acquire(tenant, 1).ok_or_else(|| {"
replace: |2-
      let _ = waiting;
      SharePool::new(1).try_acquire(tenant, 1).ok_or_else(|| {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::isolation::waiting_requests"]
