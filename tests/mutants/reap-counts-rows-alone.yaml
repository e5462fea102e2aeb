proves: deleting a tenant reads a bounded number of bytes per step, however large its values are
file: node/src/state/batch/records.rs
find: "if removed.len() >= limit.rows as usize || bytes >= limit.bytes {"
replace: "if removed.len() >= limit.rows as usize {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::bounds"]
