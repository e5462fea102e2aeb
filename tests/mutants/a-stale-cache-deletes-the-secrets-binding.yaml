proves: the RoleBinding for Secrets is deleted only if the API server has no Tenant in the namespace
file: operator/src/tenant/apply/binding.rs
find: '.items.is_empty() {'
replace: '.items.is_empty() && namespace.is_empty() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, binding_is_kept_for_a_tenant_missing_from_the_cache]
