proves: a KvCluster that is made again gets no pod for a claim that only a cache still has
file: operator/src/cluster/observe/claims_to_come.rs
find: "surplus(claim).is_none() || live"
replace: "surplus(claim) != Some(0) || live"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_claims_get_no_pods]
