proves: the RoleBinding for Secrets is deleted with its KvCluster, even if the cache was stale
file: operator/src/cluster/pki/binding.rs
find: '.chain([own])'
replace: '.chain(std::iter::repeat_n(own, 0))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, binding_is_owned_by_cluster_missing_from_cache]
