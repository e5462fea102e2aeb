proves: a deleted Tenant is cleaned up at once in a terminating namespace
file: operator/src/runtime/terminating.rs
find: |2-
  object.meta().deletion_timestamp.is_none()
replace: |2-
  true
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
