proves: a failed migration ends the process, so that no replacement moves the old data aside
file: node/src/lifecycle/error.rs
find: "LifecycleError::Superseded(_) => true,"
replace: "LifecycleError::Superseded(_) | LifecycleError::Migration(_) => true,"
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "migration::damaged_old_data"]
