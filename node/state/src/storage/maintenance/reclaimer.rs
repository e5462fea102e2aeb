//! Decides when a keyspace is compacted to free disk space.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use kvfleet_sync::backoff::doubled;

use super::filter_upgrade::FilterUpgrade;
use crate::storage::engine::Engine;
use crate::storage::keyspace::{Keyspace, PerKeyspace};
use crate::storage::reclaim::{CompactionLimits, Compactor};
use crate::storage::tree_usage::TreeUsage;

/// A large deletion takes many batches. It counts as finished after this long without one.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// Blobs of overwritten values are left to the engine's own compactions, until those have been idle for this long.
const BLOB_QUIET_PERIOD: Duration = Duration::from_secs(10);
/// Longest wait for deletions to finish.
const MAX_DELAY: Duration = Duration::from_secs(20);
/// Cooldown after a pass, as a multiple of its duration. A pass sleeps half of the time, so compaction runs at most 10% of the time.
const COOLDOWN_FACTOR: u32 = 4;
/// Bounds of the minimum cooldown. It doubles after each pass that was prevented by a reader or by a lack of space.
const MIN_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Timers of one keyspace.
struct Schedule {
    deleted_bytes: u64,
    /// Time of the last deletion.
    changed: Instant,
    /// Time at which the deleted bytes first justified a compaction.
    due_since: Option<Instant>,
    not_before: Instant,
    backoff: Duration,
    /// Bytes of blobs that the engine knows to be unused, and the time of their last change.
    stale_bytes: u64,
    stale_changed: Instant,
    /// Whether a pass has run since that change.
    is_collected: bool,
}

pub(super) struct Reclaimer {
    schedules: PerKeyspace<Schedule>,
    /// Whether the deletions of earlier processes have been counted.
    has_estimated: bool,
    filters: FilterUpgrade,
}

impl Reclaimer {
    pub(super) fn new(now: Instant) -> Self {
        Reclaimer {
            schedules: PerKeyspace::new(|_| Schedule {
                deleted_bytes: 0,
                changed: now,
                due_since: None,
                not_before: now,
                backoff: MIN_BACKOFF,
                stale_bytes: 0,
                stale_changed: now,
                is_collected: true,
            }),
            has_estimated: false,
            filters: FilterUpgrade::default(),
        }
    }

    /// Runs the passes that are due, one keyspace at a time. Blocks.
    pub(super) fn run(&mut self, engine: &Engine, limits: &dyn Fn() -> Option<CompactionLimits>, now: Instant) -> fjall::Result<()> {
        for keyspace in Keyspace::ALL {
            let reclaim = Compactor { engine, keyspace, limits };
            if !self.has_estimated {
                estimate_deleted_bytes(&reclaim)?;
            }
            self.schedules.get_mut(keyspace).run(&reclaim, now)?;
        }
        self.has_estimated = true;
        let keyspace = Keyspace::Records;
        self.filters.run(&Compactor { engine, keyspace, limits })
    }
}

/// Estimates from the tombstones how much was deleted before the store was opened.
fn estimate_deleted_bytes(reclaim: &Compactor<'_>) -> fjall::Result<()> {
    let tree = reclaim.engine.keyspaces.get(reclaim.keyspace);
    if tree.disk_space() > 0 {
        // Tombstones can be counted only in tables.
        reclaim.flush()?;
        let deleted = TreeUsage::of(tree).deleted_part_of(tree.disk_space());
        reclaim
            .engine
            .deleted_bytes
            .get(reclaim.keyspace)
            .fetch_max(deleted, Ordering::Relaxed);
    }
    Ok(())
}

impl Schedule {
    fn run(&mut self, reclaim: &Compactor<'_>, now: Instant) -> fjall::Result<()> {
        let tree = reclaim.engine.keyspaces.get(reclaim.keyspace);
        let deleted = reclaim.engine.deleted_bytes.get(reclaim.keyspace).load(Ordering::Relaxed);
        let stale = tree.fragmented_blob_bytes();
        if deleted > std::mem::replace(&mut self.deleted_bytes, deleted) {
            self.changed = now;
        }
        // While this number changes, the engine's own compactions are processing the blob files.
        if std::mem::replace(&mut self.stale_bytes, stale) != stale {
            self.stale_changed = now;
            self.is_collected = false;
        }
        if now < self.not_before || (deleted == 0 && self.is_collected) {
            return Ok(());
        }
        let Some(limits) = (reclaim.limits)() else { return Ok(()) };
        self.due_since = limits.is_worth(deleted, tree).then(|| self.due_since.unwrap_or(now));
        let has_waited = |since: Instant, period| now.saturating_duration_since(since) >= period;
        let started = Instant::now();
        let outcome = match self.due_since {
            Some(since) if has_waited(self.changed, QUIET_PERIOD) || has_waited(since, MAX_DELAY) => reclaim.reclaim_deleted(),
            None if !self.is_collected && has_waited(self.stale_changed, BLOB_QUIET_PERIOD) && limits.is_worth(stale, tree) => {
                reclaim.reclaim_blobs()
            }
            _ => return Ok(()),
        };
        let took = started.elapsed();
        self.backoff = match outcome {
            Ok(true) => MIN_BACKOFF,
            Ok(false) | Err(_) => doubled(self.backoff, 1, MAX_BACKOFF),
        };
        self.not_before = now + took + (took * COOLDOWN_FACTOR).max(self.backoff);
        self.due_since = None;
        self.stale_bytes = tree.fragmented_blob_bytes();
        self.is_collected = true;
        outcome.map(drop)
    }
}
