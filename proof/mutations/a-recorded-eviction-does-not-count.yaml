proves: an eviction that no cache shows yet uses up the budget
file: operator/src/cluster/plan/budget.rs
find: "if restarts || "
replace: "if restarts && "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::played::model::rollouts::an_eviction_that"]
