proves: no write is sent to a member without the Lease
file: clients/rust/src/admin.rs
find: |2-
  fence.time_to_write().ok_or(Error::Fenced)?
replace: |2-
  fence.time_to_write().unwrap_or(TIMEOUT)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::admin_clients::tests::"]
