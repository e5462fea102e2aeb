proves: a change of the grants alone is sent to the members
file: operator/src/tenant/apply/placement.rs
find: ' && report.access == desired.access'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "only_relevant_changes_are_proposed"]
