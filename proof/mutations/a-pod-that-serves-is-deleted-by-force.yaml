proves: a member that the primary hears keeps its pod, also without a node
file: operator/src/cluster/plan/volumes/loss.rs
find: "!group.hears(pod) && "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, a_pod_without_a_node_goes_by_force]
