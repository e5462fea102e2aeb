proves: the right on Secrets goes with its KvCluster, whatever the cache held
file: operator/src/cluster/apply/secrets.rs
find: '.chain([own])'
replace: '.chain(std::iter::repeat_n(own, 0))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, binding_is_owned_by_cluster_missing_from_cache]
