---
name: a-purge-hits-later-data-of-the-same-name
proves: a purge destroys only the data that its request identifies
file: operator/src/tenant/retained/purge.rs
find: "if !request.ids.contains(&data_id(cluster, copy)) {"
replace: "if request.ids.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, only_the_confirmed_data_is_purged]
---
name: a-tenant-adopts-data-during-its-purge
proves: a new Tenant waits until a pending purge of its name has a result
file: operator/src/tenant/retained/purge.rs
find: "request.tenant == stored.name)"
replace: "request.tenant.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::retained::purge"]
---
name: a-purge-hits-restored-data
proves: restored data is kept for a day, so that its Tenant can be applied
file: operator/src/tenant/retained/purge.rs
find: "Ok(is_restored.then("
replace: "Ok((is_restored && owner.is_empty()).then("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::retained::purge"]
