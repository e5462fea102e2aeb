//! Compacts a keyspace to free the disk space of deleted rows. fjall itself compacts only when it is written to.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use fjall::{AbstractTree as _, compaction::Leveled};

use super::{
    budget::STEP_BYTES,
    engine::Engine,
    keyspace::Keyspace,
    tree_usage::{BlobUsage, StaleBlobFile, TreeUsage, blob_file_of},
};

const MIB: u64 = 1 << 20;
/// Smaller gains never justify a compaction.
const MIN_GAIN_BYTES: u64 = MIB;
/// Maximum live table bytes that one full compaction rewrites. It blocks the keyspace's other compactions while it runs.
const MAX_FULL_COMPACTION_BYTES: u64 = 512 * MIB;
/// Maximum number of full compactions in one pass. Each rewrites a quarter of the stale blob files.
const MAX_BLOB_ROUNDS: usize = 32;
/// lsm-tree's leveled strategy merges at most 50 times its table size in one step. The rest is a margin for the upper level.
const TABLES_PER_STEP: u64 = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub(super) struct CompactionLimits {
    /// Disk space that a compaction may use before it frees any.
    pub(super) spare_bytes: u64,
    /// Whether that includes the reserve.
    pub(super) uses_reserve: bool,
    /// Table bytes that may be rewritten for each byte that is freed.
    pub(super) amplification: u64,
}

impl CompactionLimits {
    /// Whether freeing `gain` bytes justifies a compaction of `keyspace`.
    pub(super) fn is_worth(self, gain: u64, keyspace: &fjall::Keyspace) -> bool {
        gain >= MIN_GAIN_BYTES && gain.saturating_mul(self.amplification) >= TreeUsage::of(keyspace).table_bytes
    }

    fn allows_full_compaction(self, table_bytes: u64, blobs: &BlobUsage) -> bool {
        let written = table_bytes + blobs.copied_bytes;
        table_bytes <= MAX_FULL_COMPACTION_BYTES && written + written / 4 <= self.spare_bytes
    }
}

/// Compacts one keyspace. Every method blocks.
pub(super) struct Compactor<'a> {
    pub(super) engine: &'a Engine,
    pub(super) keyspace: Keyspace,
    /// Returns the current limits, or `None` when the work must stop.
    pub(super) limits: &'a dyn Fn() -> Option<CompactionLimits>,
}

impl Compactor<'_> {
    pub(super) fn tree(&self) -> &fjall::Keyspace {
        self.engine.keyspaces.get(self.keyspace)
    }

    /// Flushes the memtable and waits for the flush.
    pub(super) fn flush(&self) -> fjall::Result<()> {
        let id = self.tree().tree.active_memtable().id();
        self.engine.flush(self.keyspace)?;
        // Under load the queue may never be empty, but it holds at most four memtables, and is flushed in order.
        while self.engine.is_flushing(self.keyspace) && self.tree().tree.active_memtable().id() <= id + 5 && (self.limits)().is_some() {
            self.engine.database.persist(fjall::PersistMode::Buffer)?;
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Merges the tombstones with the rows that they hide, then frees those rows' blobs. Returns false, and leaves the deleted bytes
    /// counted, if no compaction was possible.
    pub(super) fn reclaim_deleted(&self) -> fjall::Result<bool> {
        Ok(self.merge()? && self.reclaim_blobs()?)
    }

    fn merge(&self) -> fjall::Result<bool> {
        let counter = self.engine.deleted_bytes.get(self.keyspace);
        let deleted = counter.load(Ordering::Relaxed);
        let deleted_before = self.engine.database.visible_seqno();
        self.flush()?;
        // This also advances the watermark.
        self.engine.delete_obsolete_files()?;
        let Some(limits) = (self.limits)() else { return Ok(false) };
        // A reader that is older than the deletions would make the compaction keep their rows.
        if self.watermark() < deleted_before {
            return Ok(false);
        }
        let usage = TreeUsage::of(self.tree());
        // Both estimates can be too high, and the disk must not run full.
        let live = usage.table_bytes - usage.deleted_part_of(usage.table_bytes).min(deleted);
        if limits.allows_full_compaction(live, &BlobUsage::of(self.tree())?) {
            self.step(|| self.tree().major_compact())?;
        } else if usage.tombstones > 0 && !self.merge_in_steps(usage.tables)? {
            return Ok(false);
        }
        counter.fetch_sub(deleted, Ordering::Relaxed);
        Ok(true)
    }

    /// The sequence number below which no reader needs an overwritten or deleted row.
    fn watermark(&self) -> u64 {
        self.engine.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// Runs full compactions while each frees enough blob files. Returns false if a reader prevented one.
    pub(super) fn reclaim_blobs(&self) -> fjall::Result<bool> {
        for _ in 0..MAX_BLOB_ROUNDS {
            let Some(limits) = (self.limits)() else { break };
            let blobs = BlobUsage::of(self.tree())?;
            let stale = self.tree().fragmented_blob_bytes();
            if !limits.allows_full_compaction(TreeUsage::of(self.tree()).table_bytes, &blobs) {
                break;
            }
            if limits.is_worth(blobs.freed_bytes, self.tree()) {
                self.step(|| self.tree().major_compact())?;
            } else {
                // The engine never rewrites the last three stale files, which may have 64 MiB each.
                let mut spare = limits.spare_bytes / 2;
                let fits = |file: &StaleBlobFile| spare.checked_sub(file.live_bytes).inspect(|left| spare = *left).is_some();
                let files: Vec<_> = blobs.remaining.into_iter().take(3).filter(fits).collect();
                if !limits.is_worth(files.iter().map(|file| file.unused_bytes).sum(), self.tree()) {
                    break;
                }
                self.evacuate(&files)?;
                if !self.merge()? {
                    return Ok(false);
                }
            }
            if self.tree().fragmented_blob_bytes() == stale {
                break;
            }
        }
        Ok(true)
    }

    /// Writes the live values of `files` again, so that the next compaction finds these files unused.
    fn evacuate(&self, files: &[StaleBlobFile]) -> fjall::Result<()> {
        let version = self.tree().tree.current_version();
        let mut unflushed_bytes = 0;
        for table in version.iter_tables() {
            for row in table.scan()? {
                let row = row?;
                if !blob_file_of(&row.value).is_some_and(|id| files.iter().any(|file| file.id == id)) {
                    continue;
                }
                if !self.rewrite(&row.key.user_key, &mut unflushed_bytes)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Writes the current value of `key` again. Returns false instead if the work must stop.
    pub(super) fn rewrite(&self, key: &[u8], unflushed_bytes: &mut u64) -> fjall::Result<bool> {
        if (self.limits)().is_none() {
            return Ok(false);
        }
        // The copies must not fill the flush queue, which would hold up commits.
        if self.engine.is_flushing(self.keyspace) {
            self.flush()?;
        }
        *unflushed_bytes += self.engine.rewrite(self.keyspace, key)?;
        // The copies bypass the log, whose growth otherwise triggers the journal's small flushes.
        if *unflushed_bytes >= STEP_BYTES {
            self.engine.database.persist(fjall::PersistMode::SyncData)?;
            std::thread::sleep(POLL_INTERVAL);
            *unflushed_bytes = 0;
        }
        Ok(true)
    }

    /// Rewrites all tables. Returns false instead if they are too large for that.
    pub(super) fn compact_fully(&self) -> fjall::Result<bool> {
        let bytes = TreeUsage::of(self.tree()).table_bytes;
        let blobs = BlobUsage::of(self.tree())?;
        let is_allowed = (self.limits)().is_some_and(|limits| limits.allows_full_compaction(bytes, &blobs));
        Ok(is_allowed && self.step(|| self.tree().major_compact())?)
    }

    /// Merges the upper levels into the last one, a few tables at a time. Returns whether any step changed the keyspace.
    fn merge_in_steps(&self, tables: usize) -> fjall::Result<bool> {
        let mut steps = 0;
        // A table passes at most six levels. Concurrent writes add tables, and must not prolong the loop.
        while steps < 6 * tables && TreeUsage::of(self.tree()).upper_tombstones > 0 && self.merge_step()? {
            steps += 1;
        }
        Ok(steps > 0)
    }

    /// Merges a few tables into the next level. Returns whether the keyspace changed.
    pub(super) fn merge_step(&self) -> fjall::Result<bool> {
        let Some(limits) = (self.limits)() else { return Ok(false) };
        let copied = BlobUsage::of(self.tree())?.copied_bytes;
        let table_size = (limits.spare_bytes.saturating_sub(copied) / TABLES_PER_STEP).min(64 * MIB);
        // With this threshold the target size of every level is 0, so each level above the last is due for a compaction.
        let strategy = Arc::new(Leveled::default().with_l0_threshold(0).with_table_target_size(table_size));
        Ok(table_size >= MIB / 4 && self.step(|| Ok(self.tree().tree.compact(strategy, self.watermark())?))?)
    }

    /// Runs one compaction and deletes the files that it replaced, then sleeps equally long to leave disk bandwidth for other work. Returns
    /// whether the keyspace changed.
    fn step(&self, compact: impl FnOnce() -> fjall::Result<()>) -> fjall::Result<bool> {
        let version = || self.tree().tree.current_version().id();
        let before = version();
        let started = Instant::now();
        compact()?;
        if version() == before {
            return Ok(false);
        }
        self.engine.delete_obsolete_files()?;
        let resume = Instant::now() + started.elapsed();
        while Instant::now() < resume && (self.limits)().is_some() {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(true)
    }
}
