proves: a completed restore is not run again after its Job is deleted
file: operator/src/restore.rs
find: "restore.is_completed() || restore.metadata"
replace: "restore.metadata"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, new_cluster_waits_for_its_initial_restore_once]
