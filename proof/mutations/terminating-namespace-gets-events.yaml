proves: no event is tried where one was refused for good
file: operator/src/runtime/context.rs
find: "if self.terminating.contains(object)"
replace: |2-
  if false
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
