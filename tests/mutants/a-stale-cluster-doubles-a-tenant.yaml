proves: a tenant is not placed from a cached KvCluster that lacks some shards
file: operator/src/tenant/observe/input.rs
find: 'self.cluster.as_deref().map(cluster_version) == other.cluster.as_deref().map(cluster_version)'
replace: 'true'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_cluster_neither]
