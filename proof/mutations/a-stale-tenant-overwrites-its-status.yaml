proves: a Tenant's status is written only on sight of the one before
file: operator/src/tenant/status.rs
find: ', "resourceVersion": tenant.resource_version() }'
replace: ' }'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, cache_from_before_placement]
