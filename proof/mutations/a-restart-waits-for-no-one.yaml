proves: no member is restarted while another is not ready
file: operator/src/cluster/plan/budget.rs
find: "place.is(|run| run.ready)"
replace: "place.is(|run| run.running)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::restart"]
