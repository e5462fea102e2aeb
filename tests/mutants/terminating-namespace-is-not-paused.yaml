proves: reconciles pause for objects in a terminating namespace
file: operator/src/runtime/terminating.rs
find: "(since + PAUSE)"
replace: "(since - PAUSE)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
