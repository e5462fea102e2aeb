proves: a full memtable that grows and is not flushed makes the member unready
file: node/src/storage/flush_monitor.rs
find: "        *current = stall;"
replace: "        *current = stall.filter(|_| false);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::flush_monitor"]
