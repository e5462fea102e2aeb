proves: a KvCluster that is made again gets no pod for a claim that only a cache still has
file: operator/src/cluster/observe/live_claims.rs
find: "surplus(claim).is_none() || live"
replace: "surplus(claim) != Some(0) || live"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_claims_get_no_pods]
