proves: no Tenant gets a weight above the cluster's ceiling
file: operator/src/tenant/validate/resolve.rs
find: 'tenancy.ceilings.weight]'
replace: 'None]'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "weight_follows_the_defaults_and_ceilings"]
