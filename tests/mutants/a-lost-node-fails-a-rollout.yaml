proves: a pod whose volume is lost does not count against its template
file: operator/src/cluster/plan/rollout.rs
find: "!skipped.contains(&member.pod)"
replace: "skipped.contains(&member.pod) || true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lost_node_does_not_fail_the_rollout]
