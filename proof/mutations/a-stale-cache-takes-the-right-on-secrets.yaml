proves: the right on Secrets is given back only where the API server has no Tenant
file: operator/src/tenant/apply/binding.rs
find: '.items.is_empty() {'
replace: '.items.is_empty() && namespace.is_empty() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, the_right_stays_with]
