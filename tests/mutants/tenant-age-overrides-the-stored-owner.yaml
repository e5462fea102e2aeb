proves: a recreated Tenant adopts its data, even if other Tenants wait for its name
file: operator/src/tenant/observe/fetch.rs
find: "        Some(stored) if stored.config.owner == owner => NameOwner::Own,"
replace: "        Some(stored) if stored.config.owner == owner => NameOwner::Free,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::fetch::tests::name_owner_follows_the_stored_tenant"]
