//! How much of the log is kept. In: how far entries are applied, what each member has, how large the volume is. Out: the state machine made
//! durable (through `state_machine`), then word to openraft how far the log may be dropped. Absent: the files (`log`), and which follower gets a
//! snapshot (openraft decides, by what was dropped).
//!
//! The log drops nothing that is not in the state machine on disk: after a power cut the rows go back to the last flush, and everything
//! after it must be found in the log. So `PersistedEnd` bounds every cut. Above that the log is kept by bytes:
//!
//! - what every member has goes, but for a short end of the log, [`RetentionLimits::min_kept`];
//! - for members that lack entries the log is held, up to [`RetentionLimits::max_held`]. A member that lacks more is held for no longer: it is sent a
//!   snapshot, and needs the entries after that one only;
//! - only a leader knows what the others have. It tells them with each append what no member needs any more, so that all cut alike, and the
//!   next leader still has what a member lacks that is away.
//!
//! openraft (0.10.0-alpha.37) puts a leader's cut off for as long as a stream of appends to any member is behind it, and carries it out as a
//! whole or not at all: a follower that is slow but answers would hold the leader's log without a bound. A cut beyond such a member is
//! therefore told to `network`, which ends the stream with the next append: then openraft cuts, and sends a snapshot.

mod plan;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use self::plan::{Follower, PurgePlan};
use crate::{
    log::LogSize,
    raft::{core::Core, engine::state_machine::PersistedEnd, snapshot::transfers::SnapshotTransfers},
    storage::VolumeBudget,
};

const MIB: u64 = 1 << 20;

/// When it is time for a flush or a cut.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PurgePolicy {
    /// How often it looks.
    check_interval: Duration,
    /// A flush of the state machine holds up apply for a moment, and a cut holds up the log, so neither is made for a few entries …
    min_entries: u64,
    /// … nor for a few bytes …
    min_bytes: u64,
    /// … but a shard that is written to slowly gets one all the same, so that a restart has little to apply again, and an idle one keeps
    /// little.
    max_interval: Duration,
    /// How much is kept.
    limits: RetentionLimits,
}

/// What is kept of entries that could go.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionLimits {
    /// The end of the log that is kept although every member has it: a leader that has just been elected does not know yet who has what.
    min_kept: LogSize,
    /// What is held for members that lack it, on a volume of any size …
    max_held: LogSize,
    /// … and what at least, however small or full the volume is.
    max_held_floor: u64,
}

impl RetentionLimits {
    /// Of a volume, this part may be log that is held for others.
    const VOLUME_DIVISOR: u64 = 10;

    /// What is held on a volume of this size (if that is known) with this much room above its reserve.
    fn max_held_on(&self, volume: Option<u64>, free: u64) -> LogSize {
        let bytes = match volume {
            // A member that is away must not stop the writes of all.
            _ if free == 0 => self.max_held_floor,
            Some(total) => (total / Self::VOLUME_DIVISOR).min(self.max_held.bytes).max(self.max_held_floor),
            None => self.max_held.bytes,
        };
        LogSize { bytes, ..self.max_held }
    }
}

impl PurgePolicy {
    /// 64 MiB are one segment of the log, and cutting less would free none. Two million entries cost 64 MiB of memory (`log`'s table):
    /// they are an hour at 500 a second.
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

    /// This pace on a volume of `total` bytes. A small one has smaller segments, and fills sooner.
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

/// A flush that takes longer is not waited for; it counts when it is done.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

/// What is known here of what may go.
pub(crate) struct LogRetention {
    policy: Mutex<PurgePolicy>,
    persisted: PersistedEnd,
    /// No member that the log is held for needs an entry below this index. Rises only: what is committed stays so.
    first_needed: AtomicU64,
    /// Appends that begin below this index are not sent any more: what they carry is about to be dropped.
    send_floor: AtomicU64,
}

impl LogRetention {
    pub(crate) fn new(persisted: PersistedEnd) -> Self {
        LogRetention {
            policy: Mutex::new(PurgePolicy::DEFAULT),
            persisted,
            first_needed: AtomicU64::new(0),
            send_floor: AtomicU64::new(0),
        }
    }

    fn policy(&self) -> PurgePolicy {
        *self.policy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// For another member: the index below which no member needs anything.
    pub(crate) fn first_needed(&self) -> u64 {
        self.first_needed.load(Ordering::Relaxed)
    }

    /// Takes in what a leader tells. Also of one that has been replaced: it speaks of committed entries only.
    pub(crate) fn advance(&self, first_needed: u64) {
        self.first_needed.fetch_max(first_needed, Ordering::Relaxed);
    }

    /// Whether an append whose first entry would have this index may still be sent.
    pub(crate) fn may_send(&self, first: u64) -> bool {
        first >= self.send_floor.load(Ordering::Relaxed)
    }
}

/// What one look after another must remember.
struct PurgeState {
    last_flush: Instant,
    last_purge: Instant,
    /// The index up to which the last cut was to go; openraft may have put it off.
    purge_to: u64,
    /// Members of which a leader knows nothing, and that have been held for once.
    abandoned: BTreeSet<u64>,
}

/// Flushes the state machine and cuts the log.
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

    /// Looks, flushes and cuts until openraft stops.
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
            // Before the flush: what comes meanwhile waits as long as it would have.
            state.last_flush = Instant::now();
            self.flush().await?;
        }
        Ok(())
    }

    /// Makes everything applied durable.
    ///
    /// # Errors
    /// When openraft has stopped.
    pub(crate) async fn flush(&self) -> Result<(), ()> {
        let mut persisted = self.retention.persisted.clone();
        persisted.borrow_and_update();
        self.core.raft.trigger().snapshot().await.map_err(|_| ())?;
        let Ok(Ok(())) = tokio::time::timeout(FLUSH_TIMEOUT, persisted.changed()).await else {
            return Ok(());
        };
        let durable = *persisted.borrow();
        // openraft must have heard of it, too, or it would cut less.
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
        // One that openraft has put off is not asked for again until there is more to cut.
        if purge_to <= state.purge_to || !policy.is_due(purgeable, state.last_purge.elapsed()) {
            return Ok(());
        }
        for Follower { id, first_missing } in abandoned {
            let missing = self.core.wal.size_from(first_missing.unwrap_or(first));
            tracing::warn!(
                member = format_args!("{id:x}"),
                entries = missing.entries,
                bytes = missing.bytes,
                "a member lacks more of the log than is held for one member: it is cut, and the member needs the whole state"
            );
        }
        (state.last_purge, state.purge_to) = (Instant::now(), purge_to);
        tracing::debug!(purge_to, ?purgeable, kept = ?kept, "cutting the log");
        let Some(last) = purge_to.checked_sub(1) else { return Ok(()) };
        self.core.raft.trigger().purge_log(last).await.map_err(|_| ())?;
        // Only now: a stream that ended before openraft knows of the cut would be taken up again.
        self.retention.send_floor.fetch_max(purge_to, Ordering::Relaxed);
        Ok(())
    }

    /// The first index that the log holds, or would.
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
    /// At once, and again; and a few KiB are kept.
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

    /// As [`PurgePolicy::FAST`], with other limits for members that lack entries.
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
        *self.policy.lock().unwrap_or_else(PoisonError::into_inner) = policy;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// covers row 62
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
        assert_eq!(max_held(Some(1 << 40), 0).bytes, 64 * MIB, "a volume that is full holds little");
    }
}
