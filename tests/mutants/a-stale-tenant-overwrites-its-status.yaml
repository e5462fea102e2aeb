proves: a Tenant's status is written only on top of the latest status
file: operator/src/tenant/status.rs
find: ', "resourceVersion": tenant.resource_version() }'
replace: ' }'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, cache_from_before_placement]
