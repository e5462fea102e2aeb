proves: a Secret that has changed is read again
file: operator/src/runtime/secret_changes.rs
find: |2-
  *changed >= read) => false
replace: |2-
  *changed >= read) => true
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::secret_changes::tests::"]
