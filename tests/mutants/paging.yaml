name: a-write-overtakes-the-end-of-early-paging
proves: a log of release 0.7.0 replays to the same rows
file: node/state/src/state/entries/write.rs
find: "if self.needs_early_paging && !tenant.paging.is_on {"
replace: "if false && self.needs_early_paging && !tenant.paging.is_on {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, feed_read_refuses_a_write_that_was_computed_before_it]
---
name: every-paged-collection-is-scanned-in-parts
proves: a scan of a collection of up to 1 MiB comes in one reply
file: lib/redis/src/command/scan.rs
find: "!db.is_handled_whole(&collection)"
replace: "(true || !db.is_handled_whole(&collection))"
check: [dev/pytest, tests/redis/test_paging.py, -k, look_the_same]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: paging-ignores-the-level
proves: a member of release 0.7.0 gets no paged collection that it would scan in parts too early
file: node/src/redis/executor/overlay/paging.rs
find: "self.level < Level::PAGING_BY_SIZE"
replace: "false && self.level < Level::PAGING_BY_SIZE"
check: [dev/pytest, tests/redis/test_paging.py, -k, previous_release]
prepare: [[dev/cargo, build, --bin, kvnode]]
