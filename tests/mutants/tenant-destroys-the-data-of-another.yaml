proves: a deleted Tenant destroys only its own data
file: operator/src/tenant/cleanup.rs
find: |2-
  stored.config.owner == names.owner
replace: |2-
  stored.name == names.tenant
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::cleanup::tests::"]
