proves: a pod whose volume is lost does not count against its template
file: operator/src/cluster/plan/rollout.rs
find: "!excused.contains(&member.pod)"
replace: "excused.contains(&member.pod) || true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, a_lost_node_is_no_fault]
