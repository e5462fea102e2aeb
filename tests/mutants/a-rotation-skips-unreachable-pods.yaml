proves: the model finds pods that do not trust each other
file: operator/src/cluster/execute/trust.rs
find: "None => LoadedTls::NoResponse,"
replace: "None => return None,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, plan_is_safe_and_converges_under_random_faults]
