proves: objects that go with their namespace are left alone
file: operator/src/runtime/terminating.rs
find: |2-
  (since + REST)
replace: |2-
  (since - REST)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
