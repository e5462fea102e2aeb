proves: a row in the row cache does not keep the block that it was read from
file: node/src/storage/row_cache.rs
find: "row: Some(key.split_off(lookup.key.len())),"
replace: "row: Some(key.split_off(lookup.key.len())).map(|_| row.clone()),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::row_cache"]
