proves: the leader counts what other members bring, so a tenant has its rate once
file: node/src/raft/core/rate_limit.rs
find: "core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests)"
replace: "core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests * 0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::rate_limits"]
