proves: a recreated KvCluster gets no pod for a claim that exists only in a cache
file: operator/src/cluster/observe/live_claims.rs
find: "surplus(claim).is_none() || live"
replace: "surplus(claim) != Some(0) || live"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_claims_get_no_pods]
