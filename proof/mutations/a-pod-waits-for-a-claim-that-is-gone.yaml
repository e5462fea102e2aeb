proves: the model finds a lost node that is never replaced
file: operator/src/cluster/plan/volumes/loss.rs
find: "unclaimed.first()"
replace: "unclaimed.get(1)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, the_budget_holds_and_the_plan_ends]
