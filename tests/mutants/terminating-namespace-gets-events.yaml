proves: no more events are sent to a namespace that rejected one because it is terminating
file: operator/src/runtime/context.rs
find: "if self.terminating.contains(object)"
replace: |2-
  if false
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
