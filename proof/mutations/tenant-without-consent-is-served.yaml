proves: a tenant whose consent is withdrawn is suspended
file: operator/src/tenant/apply/place.rs
find: |2-
  Err(_) => (Access::Suspended,
replace: |2-
  Err(_) => (Access::ReadWrite,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::place::tests::a_rejected_tenant_keeps_its_limits"]
