proves: a quarantined member is released only while all other voters are caught up
file: operator/src/cluster/plan/budget.rs
find: "if !(voter.reachable && voter.caught_up) {"
replace: "if !voter.reachable {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "membership::"]
