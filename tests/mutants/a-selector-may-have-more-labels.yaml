proves: a Service with extra selector labels, which selects no pod, counts as drift
file: operator/src/runtime/apply.rs
find: "&& has_extra_fields(live, desired) => false"
replace: "&& has_extra_fields(live, live) => false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, additions_to_selectors_and_rules_are_drift]
