proves: one tenant's writes that wait at the leader are bounded, whichever members forward them
file: node/src/raft/write/forward_budget.rs
find: ".try_acquire(tenant, cost.bytes.saturating_add(COMMAND_OVERHEAD))"
replace: ".try_acquire(tenant, 0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::forward_budget"]
