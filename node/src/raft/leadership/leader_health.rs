//! Whether this member is fit to lead, and what may be proposed. In: its disk (how long it has kept a write waiting, how much room it has),
//! what the others tell of theirs, the clocks. Out: leadership in better hands, and what `write` takes meanwhile. Absent: the end of a
//! process whose disk hangs (`lifecycle`).
//!
//! - A disk that keeps one call of the log or of the state machine waiting for [`SLOW_STALL`]: another member leads, unless too many disks are
//!   stalled for an election. Heartbeats do not need the leader's disk, so a leader whose disk hangs would otherwise go on leading.
//! - Little room: writes that add data are slowed down, so that they cannot overrun the reserve between two measurements.
//! - No room above the reserve here, while a quorum has some: another member leads. No quorum with room: commands that add data are
//!   refused, the others go on.
//! - A clock that is off by more than [`MAX_SKEW_MS`] for [`MAX_SKEW_DURATION`]: a voter whose clock is not.
//! - A member that is fenced: any other voter.

use std::{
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
    disk_stall::{SLOW_STALL, StallMonitor},
    quorum_space::QuorumSpace,
    transfer::transfer,
};
use crate::{
    raft::{
        core::Core,
        engine::{encoding::ProposeAttempt, state_machine::progress::ApplyProgress},
        error::ProposeError,
    },
    state::{Command, Operation, View},
};

/// How often the member looks at itself.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Below this room, bytes, the writes that add data are limited per [`CHECK_INTERVAL`] …
const THROTTLE_BELOW_BYTES: u64 = 1 << 30;
/// … to this part of the room. Each byte is stored up to four times: in the log, the journal, the history and a table.
const FREE_DIVISOR: u64 = 8;
/// Bytes per [`CHECK_INTERVAL`] that are admitted however little room there is.
const MIN_ADMITTED_BYTES: u64 = 256 << 10;
/// How far a leader's clock may be from the median of the voters' clocks, milliseconds …
const MAX_SKEW_MS: u64 = 500;
/// … and for how long it may be further.
const MAX_SKEW_DURATION: Duration = Duration::from_secs(3);
/// How long one attempt to hand over may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(1_000);
/// How long steps of the clock are not told of again, so that one that will not stand still fills no log.
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// After a hand-over, or a failed attempt, for want of room or for the clock: long enough that leadership does not go round in circles.
const TRANSFER_COOLDOWN: Duration = Duration::from_secs(30);
/// Time for a new leader to learn the free space of every voter, and for a leadership transfer that timed out to finish after all.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// What is taken into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteMode {
    /// Everything.
    All,
    /// What adds no data.
    NoGrowth,
    /// Commands that add no data. The others wait instead of failing, because a quorum may turn out to have free space.
    DelayGrowth,
    /// Nothing: the log or the state machine itself waits for space, so nothing could be answered.
    Nothing,
    /// Nothing here: another member is about to lead.
    Transferring,
}

/// Why another member should lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unfit {
    SlowDisk,
    NoSpace,
    ClockSkew,
    Fenced,
}

/// Looks at this member, and holds back what may not be proposed here.
pub(crate) struct LeaderHealth {
    core: Arc<Core>,
    progress: Arc<ApplyProgress>,
    pub(crate) disk: StallMonitor,
    mode: watch::Sender<WriteMode>,
    /// Bytes of commands that add data since the last look; counted only while there is little room.
    admitted: AtomicU64,
    fenced: AtomicBool,
}

impl LeaderHealth {
    pub(crate) fn new(core: Arc<Core>, progress: Arc<ApplyProgress>) -> Self {
        LeaderHealth {
            disk: StallMonitor::new(Arc::clone(&core), Arc::clone(&progress)),
            admitted: AtomicU64::new(0),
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

    /// The outcome of a command of `bytes` that is not proposed here now; none when it may be.
    pub(crate) fn rejection(&self, command: &Command, bytes: usize) -> Option<ProposeAttempt> {
        let no_space = ProposeAttempt::Done(Err(ProposeError::NoSpace));
        match *self.mode.borrow() {
            WriteMode::All => self.is_throttled(command, bytes).then_some(ProposeAttempt::NotProposed),
            // What this member found of itself as the leader: the next look forgets it, and the one that leads now decides.
            _ if !self.core.leadership.borrow().is_leader => None,
            WriteMode::NoGrowth => grows(command, &self.core.views.latest()).then_some(no_space),
            WriteMode::DelayGrowth => grows(command, &self.core.views.latest()).then_some(ProposeAttempt::NotProposed),
            WriteMode::Nothing => Some(no_space),
            WriteMode::Transferring => Some(ProposeAttempt::NotProposed),
        }
    }

    fn is_throttled(&self, command: &Command, bytes: usize) -> bool {
        let free = self.core.transport.disk_space().local_free();
        free < THROTTLE_BELOW_BYTES
            && grows(command, &self.core.views.peek())
            && self.admitted.fetch_add(bytes as u64, Ordering::Relaxed) >= (free / FREE_DIVISOR).max(MIN_ADMITTED_BYTES)
    }

    pub(crate) async fn watch(self: Arc<Self>) {
        // Two loops, because a hand-over must not interrupt the sampling.
        futures::future::join(self.disk.run(), self.watch_fitness()).await;
    }

    async fn watch_fitness(&self) {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut skewed_since = None;
        let mut cooldown_until: Option<Instant> = None;
        let mut quiet_until = Instant::now();
        let mut settled_at = Instant::now() + SETTLING_TIME;
        loop {
            checks.tick().await;
            self.admitted.store(0, Ordering::Relaxed);
            self.check_clock(&mut quiet_until);
            let blocked = self.core.wal.metrics().waiting_for_space || self.progress.is_waiting_for_space();
            self.core.transport.disk_space().set_blocked(blocked);
            if !self.core.leadership.borrow().is_leader {
                skewed_since = None;
                settled_at = Instant::now() + SETTLING_TIME;
                self.set_mode(WriteMode::All);
                continue;
            }
            let skewed = self.core.transport.clock().skew_ms().unsigned_abs() > MAX_SKEW_MS;
            skewed_since = if skewed { skewed_since.or(Some(Instant::now())) } else { None };
            let cooled_down = cooldown_until.is_none_or(|until| Instant::now() >= until);
            let unfit = self
                .unfit(skewed_since)
                .filter(|unfit| cooled_down || matches!(unfit, Unfit::SlowDisk | Unfit::Fenced));
            if let Some(unfit) = unfit {
                self.yield_leadership(unfit).await;
                cooldown_until = Some(Instant::now() + TRANSFER_COOLDOWN);
                settled_at = Instant::now() + SETTLING_TIME;
            }
            let quorum_space = self.quorum_space(None);
            self.set_mode(match unfit {
                // It is asked again at the next look; nothing can be stored here meanwhile.
                Some(Unfit::SlowDisk) => WriteMode::Transferring,
                _ if blocked => WriteMode::Nothing,
                _ if self.core.transport.disk_space().local_free() > 0 && quorum_space == QuorumSpace::Free => WriteMode::All,
                _ if quorum_space != QuorumSpace::Full && Instant::now() < settled_at => WriteMode::DelayGrowth,
                _ => WriteMode::NoGrowth,
            });
        }
    }

    /// A step of this machine's clock is told of.
    fn check_clock(&self, quiet_until: &mut Instant) {
        let clock = self.core.transport.clock();
        // Entries replayed after a start may bear a later stamp than the state that was opened.
        clock.observe_timestamp(self.core.views.latest().clock_ms());
        let step = clock.poll().filter(|_| Instant::now() >= *quiet_until);
        if let Some(step_ms) = step {
            *quiet_until = Instant::now() + CLOCK_WARNING_INTERVAL;
            tracing::warn!(
                step_ms,
                "this machine's clock was stepped, or the machine was suspended: expiry goes on by monotonic time; look at the machine's \
                 time synchronisation"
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
        } else {
            skewed_since
                .is_some_and(|since| since.elapsed() >= MAX_SKEW_DURATION)
                .then_some(Unfit::ClockSkew)
        }
    }

    async fn yield_leadership(&self, unfit: Unfit) {
        let (space, clock) = (self.core.transport.disk_space(), self.core.transport.clock());
        let eligible = |member: u64| match unfit {
            _ if space.is_stalled(member) => false,
            Unfit::SlowDisk | Unfit::Fenced => true,
            Unfit::NoSpace => space.peer_free(member).is_some_and(|free| free > 0),
            Unfit::ClockSkew => clock.skew_of(member).is_some_and(|skew| skew.unsigned_abs() <= MAX_SKEW_MS),
        };
        let own_id = self.core.settings.id;
        let voters = self.core.voters();
        if !voters.iter().any(|id| *id != own_id && eligible(*id)) {
            return;
        }
        // A vote must be flushed. Without a majority of working disks a hand-over would only leave the group without a leader.
        let can_vote = |id: &&u64| {
            if **id == own_id {
                unfit != Unfit::SlowDisk
            } else {
                !space.is_stalled(**id)
            }
        };
        if voters.iter().filter(can_vote).count() <= voters.len() / 2 {
            return;
        }
        let reason = match unfit {
            Unfit::SlowDisk => self
                .disk
                .current()
                .map_or_else(|| "the disk is slow".to_owned(), |stall| stall.to_string()),
            Unfit::Fenced => "this member is fenced".to_owned(),
            Unfit::NoSpace => "the disk has no room above its reserve".to_owned(),
            Unfit::ClockSkew => format!("the clock is {} ms from the median of the voters' clocks", clock.skew_ms()),
        };
        tracing::warn!(reason, "another member should lead");
        self.set_mode(WriteMode::Transferring);
        if let Err(error) = transfer(&self.core, Instant::now() + TRANSFER_TIMEOUT, eligible).await {
            tracing::warn!(%error, "leadership could not be handed over");
        }
    }

    fn set_mode(&self, mode: WriteMode) {
        self.mode.send_if_modified(|current| {
            let changed = *current != mode;
            if changed && matches!(mode, WriteMode::NoGrowth | WriteMode::Nothing) {
                tracing::warn!(?mode, "the shard's disks have no room above their reserve: growth is refused");
            } else if changed && matches!(current, WriteMode::NoGrowth | WriteMode::Nothing) {
                tracing::info!("the shard's disks have room again");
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
        let metrics = self.core.raft.metrics();
        // Two sets while one replaces another.
        let voters = metrics.borrow_watched().membership_config.membership().get_joint_config().clone();
        QuorumSpace::of(&voters, free)
    }
}

/// Whether a command adds data. What frees it, and what configures the shard, must go on when the disks are full.
fn grows(command: &Command, view: &View) -> bool {
    match command {
        Command::Write(write) => write.all_operations().any(Operation::may_grow),
        Command::PutTenant { name, .. } => view.tenant(name).is_none(),
        Command::Sweep { .. }
        | Command::SweepTenant { .. }
        | Command::Reap { .. }
        | Command::DeleteRange { .. }
        | Command::ReapRange { .. }
        | Command::ReapTombstones { .. }
        | Command::Converted(_)
        | Command::ReleaseTenant { .. }
        | Command::DeleteTenant { .. }
        | Command::PutSettings(_)
        | Command::SpendToken { .. }
        | Command::RaiseLevel { .. } => false,
    }
}
