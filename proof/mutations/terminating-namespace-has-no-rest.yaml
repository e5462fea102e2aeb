proves: objects that go with their namespace are left alone
file: operator/src/runtime/terminating.rs
find: "(since + PAUSE)"
replace: "(since - PAUSE)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
