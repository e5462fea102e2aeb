name: a-cached-row-keeps-its-block
proves: a row in the row cache does not keep the block that it was read from
file: node/state/src/storage/row_cache.rs
find: "exists: row.is_some(),"
replace: "exists: row.cloned().map(std::mem::forget).is_some(),"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::row_cache"]
---
name: a-full-journal-is-never-deleted
proves: a keyspace that was compacted to nothing does not keep the journal files forever
file: node/state/src/storage/maintenance/flusher.rs
find: engine.has_flushed(*keyspace)
replace: engine.has_flushed(*keyspace) && *keyspace == Keyspace::Meta
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::maintenance::tests::a_full_journal"]
---
name: a-long-scan-keeps-later-writes-in-memory
proves: the memory of a snapshot transfer or a scrub does not grow with the writes during it
file: node/state/src/storage/write_back/reader.rs
find: "tree.iter(snapshot.seqno(), None);"
replace: "tree.iter(snapshot.seqno(), None); std::mem::forget(self.rows.stack());"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::fjall_store"]
---
name: a-lost-old-log-is-migrated
proves: a directory that has lost its log and vote is not migrated
file: node/src/migration.rs
find: "return Err(MigrationCause::LogLost);"
replace: "let _ = MigrationCause::LogLost;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
---
name: a-migrated-log-loses-its-vote
proves: the converted log keeps the vote
file: node/src/migration/new_log.rs
find: "if let Some(vote) = old.vote() {"
replace: "if let Some(vote) = old.vote().filter(|vote| vote.term == 0) {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::the_log_keeps"]
---
name: a-migration-starts-without-space
proves: the migration checks the free space before it writes
file: node/src/migration.rs
find: "if free < needed {"
replace: "if free == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
---
name: a-rewritten-row-undoes-a-write
proves: freeing disk space never puts an old value over a newer one
file: node/state/src/storage/engine.rs
find: |2-
          let _between_batches = self.latest.lock();
replace: |2-
          drop(self.latest.lock());
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::maintenance::tests::rewriting_a_row"]
---
name: a-stale-staged-log-is-installed
proves: entries appended after an interrupted migration are kept
file: node/src/migration/new_log.rs
find: "        if exists(&self.old)? {\n            return Ok(());"
replace: "        if exists(&self.old)? || exists(&self.new)? {\n            return Ok(());"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
---
name: an-old-reader-sees-later-batches
proves: freeing disk space moves only the readers of the last batch to a newer snapshot
file: node/state/src/storage/engine.rs
find: "*latest = Arc::new(ArcSwap::from_pointee(self.database.snapshot()));"
replace: "std::mem::replace(&mut *latest, Arc::new(ArcSwap::from_pointee(self.database.snapshot()))).store(Arc::new(self.database.snapshot()));"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::maintenance::tests::a_reader_of_an_earlier_batch"]
---
name: back-pressure-is-a-stall
proves: a write that is on disk and waits for the engine is not reported as a hung disk
file: node/state/src/storage/io_tracker.rs
find: "is_some_and(|is_exempt| is_exempt())"
replace: "is_some_and(|is_exempt| is_exempt() && id == 0)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::io_tracker"]
---
name: damaged-old-rows-get-a-valid-digest
proves: the migration verifies the digest of the old rows
file: node/src/migration/new_rows.rs
find: "if found.as_u128() != expected {"
replace: "if found.as_u128() != expected && expected == 1 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
---
name: newer-rows-are-read
proves: the row cache returns rows as of the reader's own snapshot
file: node/state/src/storage/row_cache.rs
find: "cached.since <= batch"
replace: "cached.since <= batch.max(cached.since)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::row_cache"]
---
name: old-rows-behind-the-log-are-migrated
proves: rows that lack purged entries are not migrated
file: node/src/migration.rs
find: "if applied < Some(purged.index)"
replace: "if applied < Some(0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
---
name: rows-of-an-older-format-are-read
proves: a directory of an older format is refused before anything in it is touched
file: node/state/src/storage/open_keyspaces.rs
find: "found if found < FORMAT => Err(StoreError::OlderFormat { found }),"
replace: "found if found < FORMAT => Ok(true),"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::crash"]
---
name: stale-rows-are-cached
proves: a slow reader does not put an old row over a newer one in the row cache
file: node/state/src/storage/row_cache.rs
find: "&& batch >= last_write"
replace: "&& batch >= last_write.min(batch)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::row_cache"]
---
name: stalled-flushes-are-not-reported
proves: a full memtable that grows and is not flushed makes the member unready
file: node/state/src/storage/flush_monitor.rs
find: "        *current = stall;"
replace: "        *current = stall.filter(|_| false);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::flush_monitor"]
---
name: a-layer-shows-later-batches
proves: a reader sees no batch that was added to its layer later
file: node/state/src/storage/write_back/layer.rs
find: "if self.newest.0 <= batch {"
replace: "if self.newest.0 <= batch + 1 {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::write_back::tests::readers_keep"]
---
name: a-failed-commit-is-dropped
proves: the rows of a failed commit are written again after a full disk
file: node/state/src/storage/write_back/queue.rs
find: "|stack| stack.snapshot = snapshot"
replace: "|stack| (stack.sealed, stack.snapshot) = (None, snapshot)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::disk_full"]
---
name: layers-grow-without-limit
proves: apply waits while the uncommitted rows are at their memory limit
file: node/state/src/storage/write_back/queue.rs
find: "state.pending_bytes() < MAX_PENDING_BYTES"
replace: "state.pending_bytes() < usize::MAX"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::write_back::tests::writer_waits"]
---
name: layers-hide-a-lost-commit
proves: a store that has lost a commit in a reopen is reported as damaged
file: node/state/src/storage/write_back/committer.rs
find: "is_stored &= "
replace: "is_stored |= "
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::write_back::tests::commit_that_is_lost"]
---
name: a-starved-commit-is-a-stall
proves: a commit that waits for a CPU is not reported as a hung disk
file: node/state/src/storage/write_back/committer.rs
find: "starts_with('R')"
replace: "starts_with('Z')"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::write_back::tests::commit_that_needs"]
---
name: a-failed-flush-is-durable
proves: the log is not purged after a failed flush
file: node/state/src/storage/write_back/committer.rs
find: "let is_durable = outcome.is_ok();"
replace: "let is_durable = !matches!(outcome, Err(StoreError::Write { .. }));"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::engine::state_machine::tests::persisted_end"]
---
name: pooled-threads-keep-their-pages
proves: a pooled thread releases the pages that other threads have emptied
file: node/state/src/resources/allocator.rs
find: "mimalloc::collect(false);"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "resources::allocator::"]
