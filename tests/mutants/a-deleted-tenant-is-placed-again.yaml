proves: a Tenant that only a stale cache shows is not placed
file: operator/src/tenant/observe/input.rs
find: "live.is_some_and(|live| self.matches(&live))"
replace: "live.is_none_or(|live| self.matches(&live))"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_tenants_recreate]
