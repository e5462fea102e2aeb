proves: a ServiceAccount without a namespace is in the Tenant's own
file: operator/src/tenant/validate/grants.rs
find: 'unwrap_or((own_namespace, account))'
replace: 'unwrap_or((&own_namespace[..1], account))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::grants::"]
