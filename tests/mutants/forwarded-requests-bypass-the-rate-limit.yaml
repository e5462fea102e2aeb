proves: the leader counts the requests that other members forward, so a tenant's rate limit applies once
file: node/src/raft/core/rate_limit.rs
find: "core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests)"
replace: "core.rates.try_acquire_many(tenant, limit, RateScope::Leader, requests * 0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::rate_limits"]
