proves: a fenced member is not restarted
file: operator/src/cluster/plan/budget.rs
find: "self.evidence.fenced.contains(&place.pod)"
replace: "place.pod.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::played::model::rollouts::a_fenced_member"]
