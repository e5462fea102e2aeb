proves: the old signing key stays until every Tenant's Secrets are signed with the new one
file: operator/src/cluster/pki/signing_key/plan.rs
find: "if input.overlap.is_zero() && tenants.stalled_for"
replace: "if tenants.stalled_for"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "old_key_is_dropped_only_after_all_secrets_and_the_overlap"]
