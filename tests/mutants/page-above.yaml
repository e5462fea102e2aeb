name: unset-page-threshold-is-hashed
proves: an operator upgrade restarts no member of a cluster with the Redis port
file: crds/src/cluster/redis.rs
find: "#[serde(skip_serializing_if = \"Option::is_none\")]\n    #[schemars(extend"
replace: "#[schemars(extend"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, page_threshold_changes_the_pods_only_if_it_is_set]
