proves: no step is taken for a KvCluster that the API server has a later version of
file: operator/src/cluster/shards.rs
find: "stored.metadata.resource_version == version(cluster, self.written.as_ref())"
replace: "stored.metadata.resource_version.is_some() || version(cluster, None).is_some()"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, cache_from_before_scale_out]
