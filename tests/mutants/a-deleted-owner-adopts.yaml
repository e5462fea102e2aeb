proves: an owner that is being deleted does not adopt the objects that it has orphaned
file: operator/src/runtime/adoption.rs
find: ' && live.deletion_timestamp.is_none()'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::adoption::"]
