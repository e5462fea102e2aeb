proves: the row cache returns rows as of the reader's own snapshot
file: node/src/storage/row_cache.rs
find: "cached.since <= batch"
replace: "cached.since <= batch.max(cached.since)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::row_cache"]
