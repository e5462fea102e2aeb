proves: the large values of a deleted tenant are removed with its records
file: node/src/state/batch/records.rs
find: "if separate {"
replace: "if separate && row.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::values"]
