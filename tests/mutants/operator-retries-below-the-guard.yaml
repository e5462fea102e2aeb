proves: a write is never retried without a check of the Lease
file: operator/src/runtime/api_client.rs
find: |2-
  config.default_retry = false;
replace: |2-
  config.default_retry = true;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::api_client::tests::write_is_sent_once_with_a_timeout"]
