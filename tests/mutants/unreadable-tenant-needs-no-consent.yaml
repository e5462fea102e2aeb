proves: a Tenant that cannot be read is suspended when consent is withdrawn
file: operator/src/tenant/cleanup/orphan.rs
find: |2-
  == Access::Suspended ||
replace: |2-
  != Access::Suspended ||
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::cleanup::orphan::tests::"]
