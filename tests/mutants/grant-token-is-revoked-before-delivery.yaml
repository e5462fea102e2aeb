proves: the overlap lasts until every grant's Secret has its new token
file: operator/src/tenant/apply/rotation.rs
find: 'if is_over && !is_previous_in_use(reported_grants(tenant), stored) {'
replace: 'if is_over {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "overlap_waits_for_the_secret_of_every_grant"]
