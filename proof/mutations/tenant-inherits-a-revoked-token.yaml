proves: a Tenant keeps its predecessor's uid only for a valid token
file: operator/src/tenant/apply/adoption.rs
find: '== Some(signer.sign(&claims).as_bytes())'
replace: '!= Some(signer.sign(&claims).as_bytes())'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::adoption::"]
