proves: a Tenant adopts only a Secret with its own endpoint
file: operator/src/tenant/apply/adoption.rs
find: 'endpoint == names.endpoint'
replace: 'endpoint != names.owner'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::adoption::"]
