name: a-hash-collision-returns-another-row
proves: the row cache compares the key, not only its hash
file: node/state/src/storage/row_cache.rs
find: "lookup.matches(cached) &&"
replace: "(lookup.matches(cached) || true) &&"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::row_cache"]
---
name: a-cached-absence-is-valid-too-early
proves: a reader from before a delete still finds the row
file: node/state/src/storage/row_cache.rs
find: "lookup, row, last_write);"
replace: "lookup, row, 0);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::row_cache"]
---
name: an-old-prefetch-hides-a-write
proves: a prefetch from an old view changes no result
file: node/state/src/storage/write_back/reader.rs
find: "on_read(Keyspace::Records, key, row.as_ref(), self.rows.batch)"
replace: "on_read(Keyspace::Records, key, row.as_ref(), u64::MAX)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::prefetch"]
---
name: the-prefetch-queue-is-unbounded
proves: a full prefetch queue refuses jobs
file: node/state/src/prefetch/pool.rs
find: "*bytes >= MAX_QUEUED_BYTES"
replace: "*bytes >= 100 * MAX_QUEUED_BYTES"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "prefetch::pool"]
---
name: upgraded-options-are-compacted-away
proves: a store keeps its filters when a later release adds a keyspace
file: node/state/src/storage/options.rs
find: "|highest| highest + 1"
replace: "|_| 0"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "upgraded_options"]
---
name: an-old-store-gets-no-filters
proves: the tables of an earlier release are replaced without a manual step
file: node/state/src/storage/options.rs
find: "(\"expect_point_read_hits\", vec![0])"
replace: "(\"expect_point_read_hits\", vec![1])"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "gains_filters"]
---
name: the-apply-thread-reads-the-disk
proves: the prefetcher reads the rows of a batch, so that other tenants do not wait for the disk
file: node/state/src/prefetch.rs
find: "move |target| target.read(&latest.latest())"
replace: "move |target| if false { target.read(&latest.latest()) } else { Default::default() }"
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "prefetch::"]
