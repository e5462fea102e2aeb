proves: a member that a new leader has not reached yet is not removed as dead
file: operator/src/cluster/plan/membership.rs
find: "group.reaches_majority().then(|| remove(dead))"
replace: "Some(remove(dead))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::membership::"]
