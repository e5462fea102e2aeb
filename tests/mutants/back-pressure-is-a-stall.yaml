proves: a write that is on disk and waits for the engine is not reported as a hung disk
file: node/src/storage/io_tracker.rs
find: "is_some_and(|is_written| is_written())"
replace: "is_some_and(|is_written| is_written() && id == 0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::io_tracker"]
