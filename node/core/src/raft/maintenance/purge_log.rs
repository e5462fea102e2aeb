//! Log compaction: flushes the state machine, then lets openraft purge the log. openraft sends a snapshot to a follower that lacks purged
//! entries.
//!
//! No entry is purged before it is durable in the state machine: a power failure rolls the rows back to the last flush, and the log must
//! contain everything after it. So `PersistedEnd` bounds every purge. Beyond that, retention is measured in bytes:
//!
//! - Entries that every member has are purged, except for a short tail, [`RetentionLimits::min_kept`].
//! - Entries that a member lacks are retained, up to [`RetentionLimits::max_held`]. A member that is further behind gets a snapshot, and
//!   needs only the entries after it.
//! - Only the leader knows each member's progress. Every append carries the first index that is still needed, so all members purge alike,
//!   and the next leader still has the entries that an absent member lacks.
//!
//! openraft defers a leader's whole purge while any replication stream is behind it, so a slow but responsive follower
//! would make the log grow without bound. `network` therefore ends such a stream at its next append. openraft then purges and sends a
//! snapshot.

mod plan;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use self::plan::{Follower, PurgePlan};
use crate::{
    locked::Locked,
    log::LogSize,
    raft::{core::Core, engine::state_machine::PersistedEnd, snapshot::transfers::SnapshotTransfers},
    storage::VolumeBudget,
};

const MIB: u64 = 1 << 20;

/// The thresholds for flushing the state machine and purging the log. Reaching any one of them is enough.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PurgePolicy {
    check_interval: Duration,
    /// A flush briefly blocks applying and a purge blocks the log, so both wait for this many entries or `min_bytes`.
    min_entries: u64,
    min_bytes: u64,
    /// A shard with few writes is flushed and purged at this interval, so that a restart has little to replay and an idle shard keeps
    /// little log.
    max_interval: Duration,
    limits: RetentionLimits,
}

/// Limits on the retention of entries that could be purged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionLimits {
    /// The tail that is kept even if every member has it, because a newly elected leader does not know the members' progress yet.
    min_kept: LogSize,
    /// The most that is retained for lagging members, on a volume of any size.
    max_held: LogSize,
    /// Lower bound of that limit in bytes, however small or full the volume is.
    max_held_floor: u64,
}

impl RetentionLimits {
    /// The log retained for lagging members may use the volume's size divided by this.
    const VOLUME_DIVISOR: u64 = 10;

    /// The retention limit on a volume of the given size, if known, with `free` bytes above its reserve.
    fn max_held_on(&self, volume: Option<u64>, free: u64) -> LogSize {
        let bytes = match volume {
            // An absent member must not fill the disk and block all writes.
            _ if free == 0 => self.max_held_floor,
            Some(total) => (total / Self::VOLUME_DIVISOR).min(self.max_held.bytes).max(self.max_held_floor),
            None => self.max_held.bytes,
        };
        LogSize { bytes, ..self.max_held }
    }
}

impl PurgePolicy {
    /// 64 MiB is one log segment; purging less would free nothing. Two million entries take 64 MiB of memory in the log's index, and last
    /// an hour at 500 entries a second.
    pub(crate) const DEFAULT: PurgePolicy = PurgePolicy {
        check_interval: Duration::from_secs(1),
        min_entries: 100_000,
        min_bytes: 64 * MIB,
        max_interval: Duration::from_secs(60),
        limits: RetentionLimits {
            min_kept: LogSize {
                entries: 10_000,
                bytes: 16 * MIB,
            },
            max_held: LogSize {
                entries: 2_000_000,
                bytes: 4 << 30,
            },
            max_held_floor: 64 * MIB,
        },
    };

    /// Scales the policy to a volume of `total` bytes. A small volume has smaller segments and fills up sooner.
    fn scaled_to(mut self, total: Option<u64>) -> PurgePolicy {
        let budget = VolumeBudget::new(total);
        if budget.is_small() {
            self.check_interval = self.check_interval.min(SMALL_VOLUME_INTERVAL);
            self.min_bytes = self.min_bytes.min(budget.segment_bytes());
            self.limits.min_kept.bytes = self.limits.min_kept.bytes.min(budget.segment_bytes() / 4);
            // Half of the reserve. With less, a member that lags slightly would need a snapshot just when it has no space for one.
            self.limits.max_held_floor = self.limits.max_held_floor.min(total.unwrap_or(u64::MAX) / 16);
        }
        self
    }

    fn is_due(&self, pending: LogSize, elapsed: Duration) -> bool {
        pending.entries > 0 && (pending.entries >= self.min_entries || pending.bytes >= self.min_bytes || elapsed >= self.max_interval)
    }
}

/// Interval of the checks on a volume that a second of writes could fill.
const SMALL_VOLUME_INTERVAL: Duration = Duration::from_millis(100);

/// The task stops waiting for a flush after this long. The flush still counts once it completes.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

/// The purge bounds, shared with the replication code.
pub(crate) struct LogRetention {
    policy: Locked<PurgePolicy>,
    persisted: PersistedEnd,
    /// No member for which the log is retained needs entries below this index. Never decreases, because committed entries stay committed.
    first_needed: AtomicU64,
    /// Appends that start below this index are not sent, because their entries are about to be purged.
    send_floor: AtomicU64,
}

impl LogRetention {
    pub(crate) fn new(persisted: PersistedEnd) -> Self {
        LogRetention {
            policy: Locked::new(PurgePolicy::DEFAULT),
            persisted,
            first_needed: AtomicU64::new(0),
            send_floor: AtomicU64::new(0),
        }
    }

    fn policy(&self) -> PurgePolicy {
        *self.policy.lock()
    }

    pub(crate) fn first_needed(&self) -> u64 {
        self.first_needed.load(Ordering::Relaxed)
    }

    /// Records the index from an append. It is valid even from a deposed leader, because it refers to committed entries only.
    pub(crate) fn advance(&self, first_needed: u64) {
        self.first_needed.fetch_max(first_needed, Ordering::Relaxed);
    }

    /// Whether an append that starts at index `first` may still be sent.
    pub(crate) fn may_send(&self, first: u64) -> bool {
        first >= self.send_floor.load(Ordering::Relaxed)
    }
}

/// State kept between checks.
struct PurgeState {
    last_flush: Instant,
    last_purge: Instant,
    /// The target of the last purge, which openraft may have deferred.
    purge_to: u64,
    /// Members of unknown progress for which the log has already been retained up to the limit.
    abandoned: BTreeSet<u64>,
}

/// The task that flushes the state machine and purges the log.
pub(crate) struct LogPurger {
    core: Arc<Core>,
    retention: Arc<LogRetention>,
    transfers: Arc<SnapshotTransfers>,
}

impl LogPurger {
    pub(crate) fn new(core: Arc<Core>, retention: Arc<LogRetention>, transfers: Arc<SnapshotTransfers>) -> Self {
        LogPurger {
            core,
            retention,
            transfers,
        }
    }

    /// Runs until openraft stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let metrics = Instant::now();
        let mut state = PurgeState {
            last_flush: metrics,
            last_purge: metrics,
            purge_to: 0,
            abandoned: BTreeSet::new(),
        };
        loop {
            let policy = self.retention.policy().scaled_to(self.core.transport.disk_space().volume());
            tokio::time::sleep(policy.check_interval).await;
            if self.flush_when_due(&policy, &mut state).await.is_err() || self.purge_when_due(&policy, &mut state).await.is_err() {
                return;
            }
        }
    }

    async fn flush_when_due(&self, policy: &PurgePolicy, state: &mut PurgeState) -> Result<(), ()> {
        let applied = self.core.views.latest().applied().map_or(0, |applied| applied.index + 1);
        let persisted = *self.retention.persisted.borrow();
        let mut pending = self.core.wal.size_from(persisted);
        pending.entries = pending.entries.min(applied.saturating_sub(persisted));
        if policy.is_due(pending, state.last_flush.elapsed()) {
            // Taken before the flush, so that its duration does not delay the next one.
            state.last_flush = Instant::now();
            self.flush().await?;
        }
        Ok(())
    }

    /// Makes the applied state durable. Fails if openraft has stopped.
    pub(crate) async fn flush(&self) -> Result<(), ()> {
        let mut persisted = self.retention.persisted.clone();
        persisted.borrow_and_update();
        self.core.raft.trigger().snapshot().await.map_err(|_| ())?;
        let Ok(Ok(())) = tokio::time::timeout(FLUSH_TIMEOUT, persisted.changed()).await else {
            return Ok(());
        };
        let durable = *persisted.borrow();
        // Wait until openraft has registered the snapshot, or it would purge less.
        let covers = |snapshot: Option<u64>| snapshot.map_or(0, |index| index + 1) >= durable;
        let wait = self.core.raft.wait(Some(FLUSH_TIMEOUT));
        let made = wait.metrics(
            |metrics| covers(metrics.snapshot.map(|id| id.index)),
            "openraft knows that the state machine is durable",
        );
        if let Ok(metrics) = made.await {
            self.transfers.count_made();
            tracing::debug!(snapshot = ?metrics.snapshot, purged = ?metrics.purged, "the state machine is durable");
        }
        Ok(())
    }

    async fn purge_when_due(&self, policy: &PurgePolicy, state: &mut PurgeState) -> Result<(), ()> {
        let PurgePlan {
            first_needed,
            purge_to,
            abandoned,
        } = self.plan(policy, &mut state.abandoned);
        self.retention.first_needed.fetch_max(first_needed, Ordering::Relaxed);
        let first = self.first_index();
        let held = self.core.wal.size_from(first);
        let kept = self.core.wal.size_from(purge_to);
        let purgeable = LogSize {
            entries: held.entries.saturating_sub(kept.entries),
            bytes: held.bytes.saturating_sub(kept.bytes),
        };
        // Do not repeat a deferred purge until there is more to purge.
        if purge_to <= state.purge_to || !policy.is_due(purgeable, state.last_purge.elapsed()) {
            return Ok(());
        }
        for Follower { id, first_missing } in abandoned {
            let missing = self.core.wal.size_from(first_missing.unwrap_or(first));
            tracing::warn!(
                member = %id,
                entries = missing.entries,
                bytes = missing.bytes,
                "a member is further behind than the log retention allows: the log is purged, and the member needs a snapshot"
            );
        }
        state.last_purge = Instant::now();
        state.purge_to = purge_to;
        tracing::debug!(purge_to, ?purgeable, kept = ?kept, "purging the log");
        let Some(last) = purge_to.checked_sub(1) else { return Ok(()) };
        self.core.raft.trigger().purge_log(last).await.map_err(|_| ())?;
        // Only after the purge is requested: openraft would restart a stream that ended earlier.
        self.retention.send_floor.fetch_max(purge_to, Ordering::Relaxed);
        Ok(())
    }

    /// The first index in the log, or the next one if the log is empty.
    fn first_index(&self) -> u64 {
        self.core.wal.purged().map_or(0, |purged| purged.index + 1)
    }

    fn plan(&self, policy: &PurgePolicy, abandoned: &mut BTreeSet<u64>) -> PurgePlan {
        let space = self.core.transport.disk_space();
        let target = self.transfers.target();
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref();
        let members = matched.map(|matched| {
            let others = matched.iter().filter(|(id, _)| **id != self.core.settings.id);
            others.map(|(id, matched)| Follower {
                id: *id,
                first_missing: matched.as_ref().map(|matched| matched.index + 1),
            })
        });
        let after = |id: Option<u64>| id.map_or(0, |id| id + 1);
        let durable = after(metrics.snapshot.map(|id| id.index)).min(*self.retention.persisted.borrow());
        let input = plan::PurgeInput {
            first_index: self.first_index(),
            applied: after(metrics.last_applied.map(|id| id.index)),
            durable,
            reported_needed: self.retention.first_needed(),
            members: members.map(Iterator::collect),
            target,
            min_kept_from: self.core.wal.first_within(policy.limits.min_kept),
            max_held_from: self
                .core
                .wal
                .first_within(policy.limits.max_held_on(space.volume(), space.local_free())),
        };
        drop(metrics);
        if let Some(target) = input.caught_up_target() {
            self.transfers.mark_caught_up(target);
        }
        plan::plan(input, abandoned)
    }
}

#[cfg(test)]
impl PurgePolicy {
    /// Purges almost continuously and keeps a few KiB.
    pub(crate) const FAST: PurgePolicy = PurgePolicy {
        check_interval: Duration::from_millis(10),
        max_interval: Duration::from_millis(10),
        limits: RetentionLimits {
            min_kept: LogSize {
                entries: 10,
                bytes: 4 << 10,
            },
            max_held: LogSize {
                entries: 100_000,
                bytes: 4 * MIB,
            },
            max_held_floor: 64 << 10,
        },
        ..PurgePolicy::DEFAULT
    };

    /// [`PurgePolicy::FAST`] with a different limit for lagging members.
    pub(crate) fn with_max_held(max_held: LogSize) -> PurgePolicy {
        let limits = RetentionLimits {
            max_held,
            ..PurgePolicy::FAST.limits
        };
        PurgePolicy {
            limits,
            ..PurgePolicy::FAST
        }
    }
}

#[cfg(test)]
impl LogRetention {
    pub(crate) fn set_policy(&self, policy: PurgePolicy) {
        *self.policy.lock() = policy;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purge_is_due_by_entries_bytes_or_time() {
        for (entries, bytes, seconds, due) in [
            (99_999, (64 << 20) - 1, 59, false),
            (100_000, 0, 0, true),
            (1, 64 << 20, 0, true),
            (1, 0, 60, true),
            (0, 64 << 20, 3600, false),
        ] {
            let pending = LogSize { entries, bytes };
            assert_eq!(
                PurgePolicy::DEFAULT.is_due(pending, Duration::from_secs(seconds)),
                due,
                "{pending:?}"
            );
        }
    }

    #[test]
    fn a_small_volume_keeps_less_log() {
        for (volume, expected) in [(256 * MIB, [4, 1, 16]), (1 << 30, [16, 4, 64]), (8 << 30, [64, 16, 64])] {
            let policy = PurgePolicy::DEFAULT.scaled_to(Some(volume));
            let sizes = [policy.min_bytes, policy.limits.min_kept.bytes, policy.limits.max_held_floor];
            assert_eq!(sizes.map(|bytes| bytes / MIB), expected, "{volume} bytes");
        }
    }

    #[test]
    fn a_tenth_of_the_volume_is_retained_for_lagging_members() {
        let max_held = |volume, free| PurgePolicy::DEFAULT.limits.max_held_on(volume, free);
        for (volume, bytes) in [
            (Some(100 * MIB), 64 * MIB),
            (Some(8 << 30), (8 << 30) / 10),
            (Some(1 << 40), 4 << 30),
            (None, 4 << 30),
        ] {
            let entries = 2_000_000;
            assert_eq!(max_held(volume, 1), LogSize { entries, bytes }, "of {volume:?}");
        }
        assert_eq!(max_held(Some(1 << 40), 0).bytes, 64 * MIB, "a full volume retains little");
    }
}
