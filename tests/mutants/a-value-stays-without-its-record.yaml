proves: a large value is removed whenever its record is removed or replaced
file: node/src/state/batch/records.rs
find: "if old.is_some_and(|old| old.is_separate()) {"
replace: "if old.is_some_and(|old| old.is_separate() && old.revision == 0) {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::values"]
