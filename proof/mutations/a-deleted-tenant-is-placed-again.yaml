proves: a Tenant that only a stale cache shows is not placed
file: operator/src/tenant/observe/basis.rs
find: 'live.is_some_and(|live| self.agrees_with(&live))'
replace: 'live.is_none_or(|live| self.agrees_with(&live))'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_tenants_bring_back]
