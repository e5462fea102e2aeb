proves: concurrent Tenant reconciles share one request for what the members have applied
file: operator/src/tenant/observe/applied.rs
find: "            && (*start >= since || revisions.min_applied().is_some_and(|min| min >= revision))"
replace: "            && revisions.min_applied().is_some_and(|min| min >= revision)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::applied::tests::concurrent_callers_share_one_fetch"]
