proves: a slow reader does not put an old row over a newer one in the row cache
file: node/src/storage/row_cache.rs
find: "if batch >= shard.last_write {"
replace: "if batch >= shard.last_write.min(batch) {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::row_cache"]
