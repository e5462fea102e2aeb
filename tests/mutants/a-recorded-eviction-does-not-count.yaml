proves: an eviction counts against the budget before any cache shows it
file: operator/src/cluster/plan/budget.rs
find: "if is_restarting || "
replace: "if is_restarting && "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::eviction_counts_before_it_is_observed"]
