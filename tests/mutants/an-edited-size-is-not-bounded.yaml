proves: an edited pod count is capped at the maximum for a cluster
file: operator/src/cluster/observe/sizing.rs
find: "recorded.or(set_size).map(|pods| pods.min(MAX_PODS))"
replace: "recorded.or(set_size)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::edited_pod_count_is_bounded"]
