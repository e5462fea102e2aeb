proves: an older write does not bring a deleted record back
file: node/src/state/batch/records.rs
find: if let Some(timestamp_ms) = timestamp_ms {
replace: if let Some(timestamp_ms) = timestamp_ms.filter(|_| false) {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::timestamps::older_write_does_not_resurrect_a_deleted_record"]
