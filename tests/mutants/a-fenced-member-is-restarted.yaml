proves: a fenced member is not restarted
file: operator/src/cluster/plan/budget.rs
find: "self.input.fenced.contains(&slot.pod)"
replace: "slot.pod.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::fenced_member_is_not_restarted_and_counts_toward_quorum"]
