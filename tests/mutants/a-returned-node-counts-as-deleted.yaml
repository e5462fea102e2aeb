proves: the grace period of a missing node restarts when the node is found again
file: operator/src/cluster/observe/missing_nodes.rs
find: "is_missing.then(|| previous.unwrap_or(at))"
replace: "previous.or(is_missing.then_some(at))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, node_is_deleted_after_ten_seconds_of_continuous_absence]
