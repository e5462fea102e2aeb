proves: minGeneration ends an overlap at once
file: operator/src/tenant/apply/rotation.rs
find: |2-
  if tokens.generation == least {
replace: |2-
  if tokens.generation < least {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::rotation::tests::a_revocation_has_no_overlap"]
