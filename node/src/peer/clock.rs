//! What time the shard has. In: the clocks and stamps that frames of other members carry, the machine's own clock, and monotonic time. Out:
//! stamps for the leader, "now" for local reads, how far clocks are off. Absent: deciding who leads (`raft` says so).
//!
//! The shard's time runs on from the last stamp by the leader's *monotonic* clock. The voters' wall clocks only correct it, and every one of
//! them, this machine's too, is measured against monotonic time:
//!
//! - A majority of the voters' clocks are past it: it catches up at once. One of them at least is right, so nothing expires early; that is
//!   how time goes on after all machines have been off for a day.
//! - A majority of the voters' clocks are behind it: it runs slower by a [`SLOWDOWN_DIVISOR`]th, so it neither goes back nor stands still.
//! - Otherwise no correction: of two voters whose clocks disagree, neither is believed.
//!
//! So one wrong clock among several moves nothing under any leader. A single voter's clock is a majority, but a step of it is no passing of
//! time: the shard's time follows by a [`SPEEDUP_DIVISOR`]th of what passes, and believes the clock only at the first stamp after a start.
//!
//! A stamp is never below the last one given or heard. So time does not go back under a new leader: an election needs a quorum, and one of
//! any quorum has heard the last stamp that counts.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use crate::runtime;

/// A clock heard longer ago than this no longer counts: its member may be gone, and its machine may have drifted.
const READING_TTL: Duration = Duration::from_secs(30);
/// Time that is ahead of the voters' clocks passes slower by one part in so many: a record of an hour lives at most seven minutes longer.
const SLOWDOWN_DIVISOR: u128 = 10;
/// Time that is behind the clock of a single voter passes faster by one part in so many: a record of an hour ends at most 36 s early.
const SPEEDUP_DIVISOR: u128 = 100;
/// A stamp is given out again for this long, so that the cost of a new one is not paid for each request.
const RESOLUTION: Duration = Duration::from_millis(1);
/// The clock was stepped if it differs by this from what monotonic time says, milliseconds.
const MIN_STEP_MS: u64 = 500;
/// Two readings further apart than this say nothing of each other: the process was held up between them.
const MAX_READ_GAP: Duration = Duration::from_millis(50);
/// Clocks that are remembered before the voters are known. Afterwards only the voters' are.
const MAX_UNKNOWN_CLOCKS: usize = 16;

/// The shard's time as one member knows it.
#[derive(Debug)]
pub struct ShardClock {
    /// Whether this member leads: then its time is the shard's, otherwise it only follows what it hears.
    leading: AtomicBool,
    state: Mutex<State>,
    /// How far tests have set the machine's clock, milliseconds.
    #[cfg(test)]
    offset_ms: std::sync::atomic::AtomicI64,
}

#[derive(Debug)]
struct State {
    /// The shard's time at the moment `at`, nanoseconds since 1970; 0 = not known. Nanoseconds, so that many small steps add up.
    time: u128,
    updated_at: Instant,
    /// The time is from this member's disk, if it is known at all: it stood still while the process did not run.
    resumed: bool,
    /// The latest "now" that a read was given here.
    last_read_ms: u64,
    member_id: u64,
    voters: Vec<u64>,
    /// The others' clocks.
    clocks: BTreeMap<u64, Reading>,
    /// The own clock when it was last looked at.
    last_poll: Option<Reading>,
    /// Room to sort clocks in, kept so that a stamp allocates nothing.
    sorted: Vec<u64>,
}

/// A wall clock, and the moment at which it showed that.
#[derive(Clone, Copy, Debug)]
struct Reading {
    clock_ms: u64,
    taken_at: Instant,
}

impl Reading {
    /// What it shows now, if it runs as monotonic time does.
    fn extrapolate(&self, now: Instant) -> u64 {
        self.clock_ms.saturating_add(millis(now.saturating_duration_since(self.taken_at)))
    }

    fn is_fresh(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.taken_at) <= READING_TTL
    }
}

impl ShardClock {
    /// The clock of member `own`.
    pub fn new(member_id: u64) -> Self {
        let state = State {
            time: 0,
            updated_at: Instant::now(),
            resumed: true,
            last_read_ms: 0,
            member_id,
            voters: Vec::new(),
            clocks: BTreeMap::new(),
            last_poll: None,
            sorted: Vec::new(),
        };
        ShardClock {
            leading: AtomicBool::new(false),
            state: Mutex::new(state),
            #[cfg(test)]
            offset_ms: std::sync::atomic::AtomicI64::new(0),
        }
    }

    /// The machine's clock, Unix milliseconds.
    fn wall_ms(&self) -> u64 {
        let now = runtime::wall_ms();
        #[cfg(test)]
        let now = now.saturating_add_signed(self.offset_ms.load(Ordering::Relaxed));
        now
    }

    /// Sets the machine's clock, as far as this member sees it.
    #[cfg(test)]
    pub(crate) fn set_offset(&self, milliseconds: i64) {
        self.offset_ms.store(milliseconds, Ordering::Relaxed);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whose clocks count.
    pub fn set_voters(&self, voters: Vec<u64>) {
        let mut state = self.lock();
        // A group that is being formed has none yet, and its first stamp needs the clocks of those who vote for it.
        if !voters.is_empty() {
            state.clocks.retain(|member, _| voters.contains(member));
        }
        state.voters = voters;
    }

    /// Tells whether this member leads.
    pub fn set_leading(&self, leading: bool) {
        self.leading.store(leading, Ordering::Release);
    }

    fn is_leading(&self) -> bool {
        self.leading.load(Ordering::Acquire)
    }

    /// Takes in what a frame carried.
    pub fn observe(&self, sender: u64, clock_ms: u64, timestamp_ms: u64) {
        self.observe_at(sender, clock_ms, timestamp_ms, Instant::now());
    }

    fn observe_at(&self, sender: u64, clock_ms: u64, timestamp_ms: u64, now: Instant) {
        let mut state = self.lock();
        if state.raise(timestamp_ms, now) {
            state.resumed = false;
        }
        let is_relevant = if state.voters.is_empty() {
            state.clocks.len() < MAX_UNKNOWN_CLOCKS || state.clocks.contains_key(&sender)
        } else {
            state.voters.contains(&sender)
        };
        if is_relevant && sender != state.member_id {
            state.clocks.insert(sender, Reading { clock_ms, taken_at: now });
        }
    }

    /// Takes in a stamp that an applied entry carries.
    pub fn observe_timestamp(&self, timestamp_ms: u64) {
        self.lock().raise(timestamp_ms, Instant::now());
    }

    /// A new stamp. Only a leader may use it.
    pub fn timestamp(&self) -> u64 {
        self.timestamp_at(|| self.wall_ms(), Instant::now())
    }

    fn timestamp_at(&self, wall_ms: impl FnOnce() -> u64, now: Instant) -> u64 {
        let mut state = self.lock();
        state.advance(wall_ms, now);
        state.timestamp_ms()
    }

    /// What this member's frames carry: its clock and the last stamp that it knows (a leader's: a new one).
    pub(super) fn frame_times(&self) -> (u64, u64) {
        self.frame_times_at(self.wall_ms(), Instant::now())
    }

    fn frame_times_at(&self, wall_ms: u64, now: Instant) -> (u64, u64) {
        let mut state = self.lock();
        if self.is_leading() {
            state.advance(|| wall_ms, now);
        }
        (wall_ms, state.timestamp_ms())
    }

    /// Now, for a read that asks no other member: the last stamp heard plus the time since, never before `at_least`, and never before an
    /// earlier answer of this member. On a leader it is the shard's time.
    pub fn local_now(&self, min_ms: u64) -> u64 {
        self.local_now_at(min_ms, || self.wall_ms(), Instant::now())
    }

    fn local_now_at(&self, min_ms: u64, wall_ms: impl FnOnce() -> u64, now: Instant) -> u64 {
        let mut state = self.lock();
        let estimate = if self.is_leading() {
            state.advance(wall_ms, now);
            state.timestamp_ms()
        } else if state.time == 0 {
            state.median(wall_ms(), now)
        } else {
            to_millis(state.uncorrected(now))
        };
        // A frame that was held up takes the estimate back by as much.
        state.last_read_ms = state.last_read_ms.max(estimate);
        min_ms.max(state.last_read_ms)
    }

    /// How far a voter's clock is ahead of the median of the voters' clocks, milliseconds; none when it has said nothing lately.
    pub fn skew_of(&self, member: u64) -> Option<i64> {
        let wall_ms = self.wall_ms();
        let now = Instant::now();
        let mut state = self.lock();
        let reading = *state.clocks.get(&member)?;
        let median = state.median(wall_ms, now);
        reading.is_fresh(now).then(|| difference(reading.extrapolate(now), median))
    }

    /// How far this member's own clock is ahead of the median of the voters' clocks, milliseconds.
    pub fn skew_ms(&self) -> i64 {
        let wall_ms = self.wall_ms();
        difference(wall_ms, self.lock().median(wall_ms, Instant::now()))
    }

    /// Looks at the own clock; call it several times a second. By how many milliseconds it was stepped since the last look, if it was: as
    /// far as can be told, for a machine that was suspended finds its clock stepped ahead.
    pub fn poll(&self) -> Option<i64> {
        let now = Instant::now();
        let wall_ms = self.wall_ms();
        let was_delayed = now.elapsed() > MAX_READ_GAP;
        self.poll_at(wall_ms, now, was_delayed)
    }

    fn poll_at(&self, wall_ms: u64, now: Instant, was_delayed: bool) -> Option<i64> {
        let mut state = self.lock();
        if self.is_leading() {
            // Also when nothing is asked for: so what followers and sweeps make of the last stamp stays close to the next one.
            state.advance(|| wall_ms, now);
        }
        let reading = Reading {
            clock_ms: wall_ms,
            taken_at: now,
        };
        let previous = std::mem::replace(&mut state.last_poll, (!was_delayed).then_some(reading))?;
        let step = difference(wall_ms, previous.extrapolate(now));
        (!was_delayed && step.unsigned_abs() >= MIN_STEP_MS).then_some(step)
    }
}

impl State {
    fn timestamp_ms(&self) -> u64 {
        to_millis(self.time)
    }

    /// The shard's time if nothing corrects it.
    fn uncorrected(&self, now: Instant) -> u128 {
        self.time + now.saturating_duration_since(self.updated_at).as_nanos()
    }

    /// Whether that was news.
    fn raise(&mut self, timestamp_ms: u64, now: Instant) -> bool {
        let is_newer = timestamp_ms > self.timestamp_ms();
        if is_newer {
            self.time = nanos(timestamp_ms);
            self.updated_at = now;
        }
        is_newer
    }

    /// Moves the shard's time on to now.
    fn advance(&mut self, wall_ms: impl FnOnce() -> u64, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated_at);
        if self.time != 0 && !self.resumed && elapsed < RESOLUTION {
            return;
        }
        let elapsed = elapsed.as_nanos();
        let expected = self.uncorrected(now);
        let wall_ms = wall_ms();
        let may_jump = self.resumed || self.voters.len() > 1;
        self.time = match self.majority_bounds(wall_ms, now) {
            // Too few clocks are known to correct anything; the very first stamp has to be some time all the same.
            None if self.time == 0 => nanos(wall_ms),
            None => expected,
            Some((lower, _)) if lower > expected && may_jump => lower,
            Some((lower, _)) if lower > expected => lower.min(expected + elapsed / SPEEDUP_DIVISOR),
            Some((_, upper)) if upper < expected => upper.max(expected - elapsed / SLOWDOWN_DIVISOR),
            Some(_) => expected,
        };
        self.updated_at = now.max(self.updated_at);
        self.resumed = false;
    }

    /// What a majority of the voters' clocks have reached, and what a majority have not passed: equal for an odd number of known clocks,
    /// otherwise the first is the earlier. None when less than a majority of the clocks are known.
    fn majority_bounds(&mut self, wall_ms: u64, now: Instant) -> Option<(u128, u128)> {
        self.sort(wall_ms, now);
        // Before the voters are known, as if all who were heard were voters.
        let majority = self.voters.len().max(self.sorted.len()) / 2 + 1;
        let lower = self.sorted.len().checked_sub(majority)?;
        let nth = |index: usize| self.sorted.get(index).copied().map(nanos);
        Some((nth(lower)?, nth(majority - 1)?))
    }

    /// The lower median of the voters' clocks that are known, our own among them.
    fn median(&mut self, wall_ms: u64, now: Instant) -> u64 {
        self.sort(wall_ms, now);
        self.sorted.get((self.sorted.len() - 1) / 2).copied().unwrap_or(wall_ms)
    }

    /// The clocks that are known: our own is.
    fn sort(&mut self, wall_ms: u64, now: Instant) {
        self.sorted.clear();
        self.sorted.push(wall_ms);
        let others = self.clocks.values().filter(|reading| reading.is_fresh(now));
        self.sorted.extend(others.map(|reading| reading.extrapolate(now)));
        self.sorted.sort_unstable();
    }
}

fn nanos(milliseconds: u64) -> u128 {
    u128::from(milliseconds) * 1_000_000
}

fn to_millis(nanoseconds: u128) -> u64 {
    u64::try_from(nanoseconds / 1_000_000).unwrap_or(u64::MAX)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// By how much the first is later, milliseconds.
fn difference(clock_ms: u64, other_ms: u64) -> i64 {
    i64::try_from(i128::from(clock_ms) - i128::from(other_ms)).unwrap_or(if clock_ms > other_ms { i64::MAX } else { i64::MIN })
}

#[cfg(test)]
mod tests;
