proves: no member is restarted while another is not ready
file: operator/src/cluster/plan/budget.rs
find: "slot.pod_is(|flags| flags.ready)"
replace: "slot.pod_is(|flags| flags.running)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::restart"]
