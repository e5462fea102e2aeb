proves: an unreachable member on an existing node keeps its pod
file: operator/src/cluster/observe/missing_nodes.rs
find: "node}\")))?.is_none())"
replace: "node}\")))?.is_none() || !node.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, pod_is_force_deleted_only]
