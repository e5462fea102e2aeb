proves: the resync compares the stored grants with the spec
file: operator/src/tenant/resync/compare.rs
find: '.access != own.access'
replace: '.access.own_token != own.access.own_token'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "drift_of_grants_is_detected"]
