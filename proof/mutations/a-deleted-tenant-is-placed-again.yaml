proves: a Tenant that only a stale cache shows is not placed
file: operator/src/tenant/place.rs
find: 'Err(Error::Waits("the Tenant has just been deleted".to_owned()))'
replace: 'Ok(())'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, a_cache_from_before_a_deletion]
