proves: a status message does not name a Tenant of another namespace
file: operator/src/tenant/validate.rs
find: |2-
  "a Tenant of another namespace".to_owned()
replace: |2-
  owner.to_owned()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::tests::a_tenant_of_another_namespace_is_not_named"]
