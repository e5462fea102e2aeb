proves: a Tenant adopts only a Secret with its own endpoint
file: operator/src/tenant/apply/adoption.rs
find: '== Some(names.endpoint.as_bytes())'
replace: '!= Some(names.owner.as_bytes())'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::adoption::"]
