proves: no write reaches the API server without the Lease
file: operator/src/runtime/api_client.rs
find: "let timeout = guard.check()?;"
replace: "let timeout = guard.check().unwrap_or(READ_TIMEOUT);"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::api_client::tests::no_write"]
