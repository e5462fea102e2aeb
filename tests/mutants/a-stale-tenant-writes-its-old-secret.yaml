proves: a Secret is not written for a spec that was replaced
file: operator/src/tenant/observe/input.rs
find: 'spec_version(&*self.tenant) == spec_version(&*other.tenant)'
replace: 'true'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_tenants_recreate]
