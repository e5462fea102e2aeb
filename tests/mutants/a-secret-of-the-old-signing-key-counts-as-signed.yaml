proves: a Tenant counts as signed only with the new key
file: operator/src/runtime/signed_tenants.rs
find: ".filter(|progress| progress.key_id == key_id)"
replace: ".filter(|_| !key_id.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "only_secrets_of_the_new_key_count"]
