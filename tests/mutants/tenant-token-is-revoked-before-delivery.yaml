proves: the overlap begins when the Secret has the new token
file: operator/src/tenant/apply/rotation.rs
find: |2-
  written.generation == stored
replace: |2-
  written.generation <= stored
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::rotation::tests::the_token_in_the_secret_is_never_revoked_by_time"]
