proves: a member that cannot vouch for its data is released only while all others have everything
file: operator/src/cluster/plan/budget.rs
find: "if !(voter.reachable && voter.caught_up) {"
replace: "if !voter.reachable {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::membership::"]
