proves: the right on Secrets is given back only where the API server has no Tenant
file: operator/src/tenant/apply/binding.rs
find: '.items.is_empty() {'
replace: '.items.is_empty() && namespace.is_empty() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, binding_is_kept_for_a_tenant_missing_from_the_cache]
