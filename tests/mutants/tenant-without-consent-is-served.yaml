proves: a tenant whose consent is withdrawn is suspended
file: operator/src/tenant/apply/placement.rs
find: |2-
  Err(_) => (Access::Suspended,
replace: |2-
  Err(_) => (Access::ReadWrite,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::placement::tests::a_rejected_tenant_keeps_its_limits_and_is_suspended_without_consent"]
