proves: the Tenants of a slow cluster leave call permits for those of other clusters
file: operator/src/runtime/call_limiter.rs
find: "held + MAX_IN_FLIGHT.saturating_sub(in_flight.len())"
replace: "MAX_IN_FLIGHT"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::shards_share_the_cluster_limit"]
