proves: a large value that is not the one that was written is not shown, however often it is asked for
file: node/src/state/view.rs
find: "let value = value.filter(|value| header.value_mismatch(Some(value)).is_none());"
replace: let value = value.filter(|_| true);
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::values"]
