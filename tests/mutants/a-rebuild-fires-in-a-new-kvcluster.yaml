proves: a rebuild request left in a manifest is ignored when the KvCluster is recreated
file: operator/src/cluster/status/rebuild.rs
find: "available.is_empty() ||"
replace: "available.is_empty() &&"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, request_in_a_new_kvcluster_is_ignored]
