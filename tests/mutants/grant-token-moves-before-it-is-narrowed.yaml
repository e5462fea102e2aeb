proves: a grant's token reaches a new Secret only after its edit is stored
file: operator/src/tenant/apply/grant_secrets.rs
find: 'resolved.access.grants.contains(grant) && !resolved'
replace: '!resolved'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::grant_secrets::"]
