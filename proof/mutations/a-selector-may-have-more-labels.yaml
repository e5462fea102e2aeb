proves: a Service that selects no pod is not taken for the one that was applied
file: operator/src/runtime/apply.rs
find: "&& has_more(live, desired) => false"
replace: "&& has_more(live, live) => false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, what_is_added_to_a_selector]
