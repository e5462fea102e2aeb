name: a-feed-delivers-an-early-paged-change
proves: a feed ends instead of omitting the value of a medium collection
file: node/core/src/app/feed.rs
find: "change.value.is_none() && self.is_paged_early(change)"
replace: "false && change.value.is_none() && self.is_paged_early(change)"
check: [dev/pytest, tests/redis/test_early_paging.py, -k, late_reader]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-reader-does-not-prevent-early-paging
proves: a program that follows the feed gets every value
file: node/core/src/app/collections/early_paging.rs
find: "tenant.paging.needs_read_recorded(now_ms)"
replace: "false && tenant.paging.needs_read_recorded(now_ms)"
check: [dev/pytest, tests/redis/test_early_paging.py, -k, reader_on_a_follower]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-write-overtakes-the-end-of-early-paging
proves: no medium collection is paged after a reader has been recorded
file: node/state/src/state/entries/write.rs
find: "if self.needs_early_paging && !tenant.paging.is_on {"
replace: "if false && self.needs_early_paging && !tenant.paging.is_on {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, feed_read_refuses_a_write_that_was_computed_before_it]
---
name: an-early-paged-collection-is-scanned-in-parts
proves: a scan of a medium collection comes in one reply
file: lib/redis/src/command/scan.rs
find: "(cursor != 0 || !db.is_paged_early(key))"
replace: "(true || !db.is_paged_early(key))"
check: [dev/pytest, tests/redis/test_early_paging.py, -k, look_the_same]
prepare: [[dev/cargo, build, --bin, kvnode]]
