proves: initialRestore has no effect on a cluster that was formed without it
file: operator/src/cluster/initial_restore.rs
find: "return observed.status.initial_restore.is_some();"
replace: "return true;"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, wait_begins_only_in_a_new_cluster]
