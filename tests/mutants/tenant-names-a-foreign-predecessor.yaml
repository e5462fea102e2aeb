proves: status.predecessorUid counts only for the same namespace and name
file: operator/src/tenant/names.rs
find: ' && stored.config.owner == owner(tenant)'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::names::"]
