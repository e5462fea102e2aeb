//! Monitors whether this member is fit to lead, transfers leadership if it is not, and decides which commands may be proposed.
//!
//! - The disk stalls one log or state machine call for [`SLOW_STALL`]: leadership is transferred, unless too many disks are stalled for an
//!   election. Heartbeats do not touch the disk, so a leader with a hung disk would otherwise keep leading.
//! - Free space is low: writes that add data are throttled, so that they cannot overrun the reserve between two measurements.
//! - No space is left above the reserve: leadership is transferred if a quorum has space. Otherwise commands that add data are rejected,
//!   and all others continue. Those that replace data are rejected once they have used their part of the reserve (`disk_demand`).
//! - The disk is completely full: leadership is transferred if a quorum can still write, so that deletions continue.
//! - The clock is off by more than [`MAX_SKEW_MS`] for [`MAX_SKEW_DURATION`]: leadership moves to a voter with an accurate clock.
//! - The member is fenced: leadership moves to any other voter.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior},
};

use super::{
    disk_demand::{COPIES, grows, long_write_bytes, rewritten_bytes},
    disk_stall::{SLOW_STALL, StallMonitor},
    quorum_space::{QuorumSpace, quorum_minimum},
    transfer::transfer,
    transfer_delay::TransferDelay,
};
use crate::{
    raft::{
        core::Core,
        engine::{encoding::ProposeAttempt, state_machine::progress::ApplyProgress},
        error::{DiskShortage, ProposeError, TransferError},
    },
    state::{Command, Write, transfers::TransferCommand},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Below this much free space, writes that add data are throttled.
const THROTTLE_BELOW_BYTES: u64 = 1 << 30;
/// While throttled, at most the free space divided by this is admitted per [`CHECK_INTERVAL`].
const FREE_DIVISOR: u64 = 2 * COPIES;
/// Bytes admitted per [`CHECK_INTERVAL`] however little space is free.
const MIN_ADMITTED_BYTES: u64 = 256 << 10;
/// Maximum distance of a leader's clock from the median of the voters' clocks.
const MAX_SKEW_MS: u64 = 500;
/// Time for which a leader may exceed `MAX_SKEW_MS`.
const MAX_SKEW_DURATION: Duration = Duration::from_secs(3);
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Minimum interval between warnings about clock steps, so that an unstable clock does not flood the log.
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a new leader to learn the free space of every voter, and for a leadership transfer that timed out to finish after all.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// The commands that the leader currently accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteMode {
    All,
    /// Only commands that add no data.
    NoGrowth,
    /// Commands that add no data. The others wait instead of failing, because a quorum may turn out to have free space.
    DelayGrowth,
    /// None: the log or the state machine is waiting for space, so no command could complete.
    Nothing,
    /// None: another member is about to lead, and callers retry there.
    Transferring,
}

/// The reason why another member should lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unfit {
    SlowDisk,
    NoSpace,
    /// The log or the state machine is waiting for space.
    DiskFull,
    ClockSkew,
    Fenced,
}

/// Health monitor and admission check of the leader.
pub(crate) struct LeaderHealth {
    core: Arc<Core>,
    progress: Arc<ApplyProgress>,
    pub(crate) disk: StallMonitor,
    mode: watch::Sender<WriteMode>,
    /// Bytes of recent commands that have added or replaced data, halved at each check. Counted only while free space is low.
    admitted: AtomicU64,
    /// The usable space that this member and a quorum had at the last check.
    usable_bytes: AtomicU64,
    fenced: AtomicBool,
}

impl LeaderHealth {
    pub(crate) fn new(core: Arc<Core>, progress: Arc<ApplyProgress>) -> Self {
        LeaderHealth {
            disk: StallMonitor::new(Arc::clone(&core), Arc::clone(&progress)),
            admitted: AtomicU64::new(0),
            usable_bytes: AtomicU64::new(u64::MAX),
            core,
            progress,
            mode: watch::Sender::new(WriteMode::All),
            fenced: AtomicBool::new(false),
        }
    }

    pub(crate) fn set_fenced(&self, fenced: bool) {
        self.fenced.store(fenced, Ordering::Relaxed);
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.fenced.load(Ordering::Relaxed)
    }

    /// Returns the result for a command of `bytes` that must not be proposed here now, or `None` if it may be.
    pub(crate) fn rejection(&self, command: &Command, bytes: usize) -> Option<ProposeAttempt> {
        let no_space = ProposeAttempt::Done(Err(ProposeError::NoSpace));
        let grows = grows(command, &self.core.views.peek());
        let bytes = if grows { bytes as u64 } else { rewritten_bytes(command) };
        let free = self.core.transport.disk_space().local_free();
        match *self.mode.borrow() {
            WriteMode::All if grows && self.exceeds_free_space(command) => Some(no_space),
            // A new leader has this mode until its first check. That check decides between a rejection and a leadership transfer.
            WriteMode::All if grows && free == 0 => Some(ProposeAttempt::NotProposed),
            WriteMode::All => self.space_rejection(bytes, grows.then_some(free)),
            // The mode is left over from this member's time as leader. The next check resets it, and the current leader decides.
            _ if !self.core.leadership.borrow().is_leader => None,
            WriteMode::NoGrowth if grows => Some(no_space),
            WriteMode::DelayGrowth if grows => Some(ProposeAttempt::NotProposed),
            WriteMode::NoGrowth | WriteMode::DelayGrowth => self.space_rejection(bytes, None),
            WriteMode::Nothing => Some(no_space),
            WriteMode::Transferring => Some(ProposeAttempt::NotProposed),
        }
    }

    /// Whether the command stages a transfer for which a voter lacks the space. A voter without a recent report is not counted.
    fn exceeds_free_space(&self, command: &Command) -> bool {
        let Command::Transfer(
            TransferCommand::Stage { bytes, .. }
            | TransferCommand::Move {
                step: kvfleet_api::moves::MoveStep::Stage { bytes, .. },
                ..
            },
        ) = command
        else {
            return false;
        };
        let space = self.core.transport.disk_space();
        let peers = self.core.voters().into_iter().filter_map(|id| space.peer_free(id));
        peers.chain([space.local_free()]).any(|free| free < *bytes)
    }

    /// Rejects a command that needs more than the usable space, and throttles it while that is low. A command that adds data has only
    /// the space `above_reserve`.
    fn space_rejection(&self, bytes: u64, above_reserve: Option<u64>) -> Option<ProposeAttempt> {
        if bytes == 0 {
            return None;
        }

        // After its seal, a long write cannot be refused. No other command may take the space that it still needs.
        let pending = self.core.views.peek().long_write().map_or(0, |write| write.pending_bytes());
        let usable = self.usable_bytes.load(Ordering::Relaxed).saturating_sub(pending);
        if COPIES * bytes > usable {
            return Some(ProposeAttempt::Done(Err(ProposeError::NoSpace)));
        }

        let free = usable.min(above_reserve.unwrap_or(u64::MAX));
        let allowance = (free / FREE_DIVISOR).max(MIN_ADMITTED_BYTES);
        let admit = |admitted: u64| (admitted < allowance).then_some(admitted + bytes);
        let is_throttled = free < THROTTLE_BELOW_BYTES && self.admitted.try_update(Ordering::Relaxed, Ordering::Relaxed, admit).is_err();
        is_throttled.then_some(ProposeAttempt::NotProposed)
    }

    /// Fails if the disks lack the space for the journal and the rows of a long write.
    pub(crate) fn check_long_write_space(&self, write: &Write) -> Result<(), DiskShortage> {
        let needed = long_write_bytes(write);
        let usable = self.usable_bytes.load(Ordering::Relaxed);
        if needed > usable {
            return Err(DiskShortage { needed, usable });
        }
        Ok(())
    }

    pub(crate) async fn watch(self: Arc<Self>) {
        // Two loops, because a transfer must not interrupt the sampling.
        futures::future::join(self.disk.run(), self.watch_fitness()).await;
    }

    async fn watch_fitness(&self) {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut skewed_since = None;
        let mut delay = TransferDelay::default();
        let mut quiet_until = Instant::now();
        let mut settled_at = Instant::now() + SETTLING_TIME;
        loop {
            checks.tick().await;
            // A large write takes several checks to reach the disk, so the next one must wait for longer.
            self.admitted
                .fetch_sub(self.admitted.load(Ordering::Relaxed).div_ceil(2), Ordering::Relaxed);
            self.check_clock(&mut quiet_until);
            let blocked = self.core.wal.metrics().waiting_for_space || self.progress.is_waiting_for_space();
            self.core.transport.disk_space().set_blocked(blocked);
            let usable = self.quorum_usable(None).min(self.core.transport.disk_space().local_usable());
            self.usable_bytes.store(usable, Ordering::Relaxed);
            if !self.core.leadership.borrow().is_leader {
                skewed_since = None;
                settled_at = Instant::now() + SETTLING_TIME;
                self.set_mode(WriteMode::All);
                continue;
            }
            let skewed = self.core.transport.clock().skew_ms().unsigned_abs() > MAX_SKEW_MS;
            skewed_since = if skewed { skewed_since.or(Some(Instant::now())) } else { None };
            let unfit = self
                .unfit(skewed_since)
                .filter(|unfit| delay.has_passed() || matches!(unfit, Unfit::SlowDisk | Unfit::Fenced));
            if let Some(unfit) = unfit
                && self.can_yield(unfit)
            {
                match self.yield_leadership(unfit).await {
                    Ok(()) => delay.record_success(),
                    Err(error) => {
                        tracing::warn!(%error, "leadership transfer failed");
                        delay.record_failure();
                    }
                }
                settled_at = Instant::now() + SETTLING_TIME;
            }
            let quorum_space = self.quorum_space(None);
            self.set_mode(match unfit {
                // The transfer is retried at the next check. Nothing can be stored here until then.
                Some(Unfit::SlowDisk) => WriteMode::Transferring,
                _ if blocked => WriteMode::Nothing,
                _ if self.core.transport.disk_space().local_free() > 0 && quorum_space == QuorumSpace::Free => WriteMode::All,
                _ if quorum_space != QuorumSpace::Full && Instant::now() < settled_at => WriteMode::DelayGrowth,
                _ => WriteMode::NoGrowth,
            });
        }
    }

    /// Logs a warning if this machine's clock was stepped.
    fn check_clock(&self, quiet_until: &mut Instant) {
        let clock = self.core.transport.clock();
        // Entries replayed after a start may have a later timestamp than the state that was opened.
        clock.observe_timestamp(self.core.views.latest().clock_ms());
        if let Some(step_ms) = clock.poll()
            && Instant::now() >= *quiet_until
        {
            *quiet_until = Instant::now() + CLOCK_WARNING_INTERVAL;
            tracing::warn!(
                step_ms,
                "this machine's clock was stepped, or the machine was suspended: expiry continues on monotonic time; check the \
                 machine's time synchronisation"
            );
        }
    }

    fn unfit(&self, skewed_since: Option<Instant>) -> Option<Unfit> {
        if self.disk.current().is_some_and(|stall| stall.duration >= SLOW_STALL) {
            Some(Unfit::SlowDisk)
        } else if self.is_fenced() {
            Some(Unfit::Fenced)
        } else if self.core.transport.disk_space().local_free() == 0 && self.quorum_space(Some(self.core.settings.id)) == QuorumSpace::Free
        {
            Some(Unfit::NoSpace)
        } else if self.core.transport.disk_space().local_usable() == 0 && self.quorum_usable(Some(self.core.settings.id)) > 0 {
            Some(Unfit::DiskFull)
        } else {
            skewed_since
                .is_some_and(|since| since.elapsed() >= MAX_SKEW_DURATION)
                .then_some(Unfit::ClockSkew)
        }
    }

    /// Whether `member` would be a better leader.
    fn is_eligible(&self, member: u64, unfit: Unfit) -> bool {
        let space = self.core.transport.disk_space();
        let clock = self.core.transport.clock();
        match unfit {
            _ if space.is_stalled(member) => false,
            Unfit::SlowDisk | Unfit::Fenced => true,
            Unfit::NoSpace => space.peer_free(member).is_some_and(|free| free > 0),
            Unfit::DiskFull => space.peer_usable(member).is_some_and(|usable| usable > 0),
            Unfit::ClockSkew => clock.skew_of(member).is_some_and(|skew| skew.unsigned_abs() <= MAX_SKEW_MS),
        }
    }

    /// Whether another voter is eligible and can be elected.
    fn can_yield(&self, unfit: Unfit) -> bool {
        let space = self.core.transport.disk_space();
        let own_id = self.core.settings.id;
        let voters = self.core.voters();
        if !voters.iter().any(|id| *id != own_id && self.is_eligible(*id, unfit)) {
            return false;
        }
        // A vote must be flushed. Without a majority of working disks, a transfer would only leave the group without a leader.
        let can_vote = |id: &&u64| {
            if **id == own_id {
                unfit != Unfit::SlowDisk
            } else {
                !space.is_stalled(**id)
            }
        };
        voters.iter().filter(can_vote).count() > voters.len() / 2
    }

    async fn yield_leadership(&self, unfit: Unfit) -> Result<(), TransferError> {
        let clock = self.core.transport.clock();
        let reason = match unfit {
            Unfit::SlowDisk => self
                .disk
                .current()
                .map_or_else(|| "the disk is slow".to_owned(), |stall| stall.to_string()),
            Unfit::Fenced => "this member is fenced".to_owned(),
            Unfit::NoSpace => "the disk has no free space above its reserve".to_owned(),
            Unfit::DiskFull => "the disk is full".to_owned(),
            Unfit::ClockSkew => format!("the clock is {} ms from the median of the voters' clocks", clock.skew_ms()),
        };
        tracing::warn!(reason, "another member should lead");
        self.set_mode(WriteMode::Transferring);
        let eligible = |member| self.is_eligible(member, unfit);
        transfer(&self.core, Instant::now() + TRANSFER_TIMEOUT, eligible).await
    }

    fn set_mode(&self, mode: WriteMode) {
        self.mode.send_if_modified(|current| {
            let changed = *current != mode;
            if changed && mode == WriteMode::Nothing {
                tracing::error!("the leader's disk is completely full: all writes are rejected, including deletes; enlarge its volume");
            } else if changed && mode == WriteMode::NoGrowth {
                tracing::warn!(
                    "the shard's disks have no free space above their reserve: writes that add data are rejected; delete records, or \
                     enlarge the volumes"
                );
            } else if changed && matches!(current, WriteMode::NoGrowth | WriteMode::Nothing) {
                tracing::info!("the shard's disks have free space again");
            }
            *current = mode;
            changed
        });
    }

    /// Free space of the voters, as they last reported it. The member `without` counts as full.
    fn quorum_space(&self, without: Option<u64>) -> QuorumSpace {
        let space = self.core.transport.disk_space();
        let free = |id: u64| {
            if Some(id) == without {
                Some(0)
            } else if id == self.core.settings.id {
                Some(space.local_free())
            } else {
                space.peer_free(id)
            }
        };
        QuorumSpace::of(&self.voter_sets(), free)
    }

    /// The usable space that a majority of the voters has. The member `without` counts as full, and one without a report as unlimited.
    fn quorum_usable(&self, without: Option<u64>) -> u64 {
        let space = self.core.transport.disk_space();
        quorum_minimum(&self.voter_sets(), |id| {
            if Some(id) == without {
                0
            } else if id == self.core.settings.id {
                space.local_usable()
            } else {
                space.peer_usable(id).unwrap_or(u64::MAX)
            }
        })
    }

    /// Returns two sets during joint consensus.
    fn voter_sets(&self) -> Vec<BTreeSet<u64>> {
        let metrics = self.core.raft.metrics();
        metrics.borrow_watched().membership_config.membership().get_joint_config().clone()
    }
}
