proves: a member that the primary can reach keeps its pod, even if its node is deleted
file: operator/src/cluster/plan/volumes/loss.rs
find: "!group.is_reachable(pod) && "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, pod_on_deleted_node_is_force_deleted_only_if_safe]
