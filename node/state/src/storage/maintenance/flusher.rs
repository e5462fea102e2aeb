//! Triggers the flushes that fjall does not start by itself: for memtables that are too large for the volume or the memory limit, for
//! memtables that keep a full journal file alive, and to delete obsolete files.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use kvfleet_sync::backoff::doubled;

use crate::storage::budget::VolumeBudget;
use crate::storage::engine::Engine;
use crate::storage::keyspace::{Keyspace, MEMTABLE_BYTES};

/// Above this write rate, the engine's own flushes are frequent enough for a large volume.
const BUSY_BYTES_PER_SECOND: f64 = 1_000_000.0;
/// A healthy engine keeps at most three journal files.
const MAX_JOURNAL_FILES: usize = 4;
/// Time for the engine to delete a journal file after a flush.
const JOURNAL_RETRY: Duration = Duration::from_millis(250);
/// A full journal file that survives flushes for this long is blocked by a keyspace with an empty memtable.
const JOURNAL_STUCK_AFTER: Duration = Duration::from_secs(5);
/// Bounds of the pause between two attempts to delete obsolete files. It doubles while a reader needs them.
const MIN_DELETION_BACKOFF: Duration = Duration::from_secs(1);
const MAX_DELETION_BACKOFF: Duration = Duration::from_secs(30);

pub(super) struct Flusher {
    last_run: Instant,
    written_bytes: u64,
    /// Start of the attempts to delete the full journal files.
    evicting_since: Option<Instant>,
    next_eviction: Instant,
    next_deletion: Instant,
    deletion_backoff: Duration,
}

impl Flusher {
    pub(super) fn new(now: Instant) -> Self {
        Flusher {
            last_run: now,
            written_bytes: 0,
            evicting_since: None,
            next_eviction: now,
            next_deletion: now,
            deletion_backoff: MIN_DELETION_BACKOFF,
        }
    }

    pub(super) fn run(&mut self, engine: &Engine, budget: VolumeBudget, now: Instant) -> fjall::Result<()> {
        let written = engine.written_bytes.load(Ordering::Relaxed);
        let added = written.saturating_sub(std::mem::replace(&mut self.written_bytes, written));
        let elapsed = now.saturating_duration_since(std::mem::replace(&mut self.last_run, now));
        let is_busy = added as f64 > BUSY_BYTES_PER_SECOND * elapsed.as_secs_f64();

        flush_large_memtables(engine, budget)?;
        match engine.database.journal_count() {
            ..=1 => self.evicting_since = None,
            files if budget.is_small() || !is_busy || files > MAX_JOURNAL_FILES => self.evict_journals(engine, now)?,
            _ => self.evicting_since = None,
        }
        if !is_busy && now >= self.next_deletion && engine.has_obsolete_files() {
            engine.delete_obsolete_files()?;
            self.deletion_backoff = if engine.has_obsolete_files() {
                doubled(self.deletion_backoff, 1, MAX_DELETION_BACKOFF)
            } else {
                MIN_DELETION_BACKOFF
            };
            self.next_deletion = now + self.deletion_backoff;
        }
        Ok(())
    }

    fn evict_journals(&mut self, engine: &Engine, now: Instant) -> fjall::Result<()> {
        if now < self.next_eviction || Keyspace::ALL.into_iter().any(|keyspace| engine.is_flushing(keyspace)) {
            return Ok(());
        }
        self.next_eviction = now + JOURNAL_RETRY;
        if now.saturating_duration_since(*self.evicting_since.get_or_insert(now)) >= JOURNAL_STUCK_AFTER {
            // fjall keeps a journal until each keyspace in it has a table with a sequence number at least as high. A compaction that
            // drops the newest rows of a keyspace lowers that number, and only another flush raises it.
            // A keyspace that was never flushed is left alone: after a rollback, a release that does not know it would never flush it.
            let flushed = Keyspace::ALL.into_iter().filter(|keyspace| engine.has_flushed(*keyspace));
            engine.touch(&flushed.collect::<Vec<_>>())?;
            self.evicting_since = None;
        }
        Keyspace::ALL.into_iter().try_for_each(|keyspace| engine.flush(keyspace))
    }
}

/// fjall stores a memtable's limit when the keyspace is created, so a lower one would outlast a larger volume or memory limit.
fn flush_large_memtables(engine: &Engine, budget: VolumeBudget) -> fjall::Result<()> {
    if budget.memtable_bytes() == MEMTABLE_BYTES {
        return Ok(());
    }
    for (keyspace, memtable) in Keyspace::ALL.into_iter().zip(engine.keyspaces.memtables()) {
        if memtable.bytes > memtable.limit * budget.memtable_bytes() / MEMTABLE_BYTES && !engine.is_flushing(keyspace) {
            engine.flush(keyspace)?;
        }
    }
    Ok(())
}
