proves: no write reaches the API server without the Lease
file: operator/src/runtime/api_client.rs
find: |2-
  let limit = guard.check()?;
replace: |2-
  let limit = guard.check().unwrap_or(READ);
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::api_client::tests::no_write"]
