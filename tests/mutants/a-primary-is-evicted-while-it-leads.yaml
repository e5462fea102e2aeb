proves: leadership is transferred before a restart
file: operator/src/cluster/plan/restart.rs
find: "true => Action::TransferLeadership(pod)"
replace: "true => Action::Evict(pod)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::plan_is_safe_and_converges_under_random_faults"]
