proves: the suspension of an unreadable Tenant keeps its grants
file: operator/src/tenant/cleanup/orphan.rs
find: '&report.access'
replace: '&Default::default()'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, tenants_survive_restores]
