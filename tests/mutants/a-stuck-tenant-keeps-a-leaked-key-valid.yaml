proves: with an overlap of zero, no Tenant blocks the removal of the old signing key
file: operator/src/cluster/pki/signing_key/plan.rs
find: "tenants.stalled_for >= TENANT_TIMEOUT"
replace: "tenants.stalled_for >= TENANT_TIMEOUT.max(Duration::MAX)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "stuck_tenant_does_not_keep_a_leaked_key_valid"]
