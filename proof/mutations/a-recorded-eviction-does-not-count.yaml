proves: an eviction that no cache shows yet uses up the budget
file: operator/src/cluster/plan/budget.rs
find: "if is_restarting || "
replace: "if is_restarting && "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::eviction_counts_before_it_is_observed"]
