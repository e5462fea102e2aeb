proves: a Tenant keeps its predecessor's uid only for a valid token
file: operator/src/tenant/apply/adoption.rs
find: '== Some(token.as_bytes())'
replace: '!= Some(token.as_bytes())'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::adoption::"]
