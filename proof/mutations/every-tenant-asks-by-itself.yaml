proves: what members have applied is asked once for all Tenants that want to know
file: operator/src/tenant/observe/applied.rs
find: "            && (*start >= since || revisions.min_applied().is_some_and(|min| min >= revision))"
replace: "            && revisions.min_applied().is_some_and(|min| min >= revision)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::applied::tests::concurrent_callers_share_one_fetch"]
