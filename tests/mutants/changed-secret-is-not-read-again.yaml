proves: a Secret that has changed is read again
file: operator/src/runtime/secret_changes.rs
find: "*changed >= read_at) => false"
replace: "*changed >= read_at) => true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::secret_changes::tests::"]
