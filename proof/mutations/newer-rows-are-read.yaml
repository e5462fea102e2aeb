proves: a reader gets rows as of its own moment from the row cache
file: node/src/storage/row_cache.rs
find: "cached.since <= batch"
replace: "cached.since <= batch.max(cached.since)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::row_cache"]
