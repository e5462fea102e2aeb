proves: a member that the primary hears keeps its pod, also without a node
file: operator/src/cluster/plan/volumes/loss.rs
find: "!group.is_reachable(pod) && "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, pod_on_deleted_node_is_force_deleted_only_if_safe]
