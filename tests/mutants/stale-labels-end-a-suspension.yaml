proves: consent by cached labels is confirmed before a write
file: operator/src/tenant/observe/input.rs
find: 'self.consent.is_ok() == other.consent.is_ok()'
replace: 'true'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_labels_do_not_lift]
