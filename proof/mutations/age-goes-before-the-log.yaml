proves: a Tenant that is made again takes its data up, whoever else waits for its name
file: operator/src/tenant/observe/fetch.rs
find: "        Some(stored) if stored.config.owner == owner => NameOwner::Own,"
replace: "        Some(stored) if stored.config.owner == owner => NameOwner::Free,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::fetch::tests::name_owner_follows_the_stored_tenant"]
