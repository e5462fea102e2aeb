proves: a limit that a member of 0.1.0 does not support is rejected, not silently dropped
file: api/src/v0_1.rs
find: |2-
      omit_defaults(&mut body, "/limits", &LIMITS, &json!(TenantLimits::default()));
replace: |2-
      keep(&mut body, "/limits", &LIMITS);
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "admin::tests::a_newer_limit_is_never_dropped"]
