proves: the model finds pods that do not trust each other
file: operator/src/cluster/execute/trust.rs
find: "None => Loaded::Silent,"
replace: "None => return None,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, the_budget_holds_and_the_plan_ends]
