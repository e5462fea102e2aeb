proves: a corrupt large value is never returned, however often it is requested
file: node/src/state/view.rs
find: "let value = value.filter(|value| header.value_mismatch(Some(value)).is_none());"
replace: let value = value.filter(|_| true);
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::values"]
