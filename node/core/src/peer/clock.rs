//! The shard's time: timestamps for the leader, the current time for local reads, and clock skew.
//!
//! Shard time advances from the last timestamp by the leader's *monotonic* clock. The voters' wall clocks only correct it. Each of them,
//! the local one included, is measured against monotonic time:
//!
//! - If a majority of the voters' clocks are ahead, shard time catches up at once. At least one of them is correct, so nothing expires
//!   early. This is how time recovers after all machines were off for a day.
//! - If a majority are behind, shard time slows down by one part in [`SLOWDOWN_DIVISOR`], so it neither goes back nor stops.
//! - Otherwise there is no correction. Of two voters whose clocks disagree, neither is trusted.
//!
//! One wrong clock among several therefore has no effect, whichever member leads. A single voter's clock is a majority, but a clock step is
//! not elapsed time: shard time speeds up by one part in [`SPEEDUP_DIVISOR`], and jumps to the clock only for the first timestamp after a
//! start.
//!
//! After a clock steps forward, earlier readings of the others do not count. Otherwise a silent member whose clock has been corrected
//! since could complete a majority.
//!
//! A timestamp is never lower than the last one issued or received. Time thus does not go back under a new leader: an election needs a
//! quorum, and every quorum has a member that has received the last committed timestamp.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use tokio::time::Instant;

use crate::{locked::Locked, runtime};

/// Older readings are ignored, because the member may be down and its clock may have drifted.
const READING_TTL: Duration = Duration::from_secs(30);
/// Slowdown while shard time is ahead of the voters' clocks. A record with a TTL of one hour lives at most seven minutes longer.
const SLOWDOWN_DIVISOR: u128 = 10;
/// Speedup while shard time is behind a single voter's clock. A record with a TTL of one hour expires at most 36 s early.
const SPEEDUP_DIVISOR: u128 = 100;
/// A timestamp is reused for this long, so that it is not recomputed for every request.
const RESOLUTION: Duration = Duration::from_millis(1);
/// A wall clock that deviates this much from monotonic time was stepped.
const MIN_STEP_MS: u64 = 500;
/// Wall and monotonic readings further apart than this are not comparable, because the process was delayed between them.
const MAX_READ_GAP: Duration = Duration::from_millis(50);
/// Maximum number of clocks tracked before the voters are known. Afterwards only the voters' clocks are tracked.
const MAX_UNKNOWN_CLOCKS: usize = 16;

/// One member's view of the shard's time.
#[derive(Debug)]
pub struct ShardClock {
    /// The leader defines the shard's time. Other members only follow the timestamps that they receive.
    leading: AtomicBool,
    state: Locked<State>,
    /// Test offset of the wall clock.
    #[cfg(test)]
    offset_ms: std::sync::atomic::AtomicI64,
}

#[derive(Debug)]
struct State {
    /// Shard time at `updated_at`, in nanoseconds since 1970, or 0 if unknown. Nanoseconds let many small steps add up.
    time: u128,
    updated_at: Instant,
    /// The time, if known, was restored from disk, and did not advance while the process was down.
    resumed: bool,
    /// The latest time returned to a local read.
    last_read_ms: u64,
    member_id: u64,
    voters: Vec<u64>,
    /// The other members' wall clocks.
    clocks: BTreeMap<u64, Reading>,
    /// The local wall clock at the last poll.
    last_poll: Option<Reading>,
    /// The local wall clock at its last use.
    local: Option<Reading>,
    /// When any voter's clock was last seen to step forward.
    stepped_at: Option<Instant>,
    /// Scratch buffer for sorting clocks, so that a timestamp needs no allocation.
    sorted: Vec<u64>,
}

/// A wall clock value and the monotonic time at which it was taken.
#[derive(Clone, Copy, Debug)]
struct Reading {
    clock_ms: u64,
    taken_at: Instant,
}

impl Reading {
    /// Returns the clock's value at `now`, assuming that it runs at the monotonic rate.
    fn extrapolate(&self, now: Instant) -> u64 {
        self.clock_ms.saturating_add(millis(now.saturating_duration_since(self.taken_at)))
    }

    fn is_fresh(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.taken_at) <= READING_TTL
    }
}

impl ShardClock {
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
            local: None,
            stepped_at: None,
            sorted: Vec::new(),
        };
        ShardClock {
            leading: AtomicBool::new(false),
            state: Locked::new(state),
            #[cfg(test)]
            offset_ms: std::sync::atomic::AtomicI64::new(0),
        }
    }

    /// Returns the local wall clock in Unix milliseconds.
    fn wall_ms(&self) -> u64 {
        let now = runtime::wall_ms();
        #[cfg(test)]
        let now = now.saturating_add_signed(self.offset_ms.load(Ordering::Relaxed));
        now
    }

    /// Skews this member's wall clock.
    #[cfg(test)]
    pub(crate) fn set_offset(&self, milliseconds: i64) {
        self.offset_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// Sets the members whose clocks count.
    pub fn set_voters(&self, voters: Vec<u64>) {
        let mut state = self.state.lock();
        // A group has no voters during formation, but its first timestamp needs the clocks received with the votes.
        if !voters.is_empty() {
            state.clocks.retain(|member, _| voters.contains(member));
        }
        state.voters = voters;
    }

    pub fn set_leading(&self, leading: bool) {
        self.leading.store(leading, Ordering::Release);
    }

    fn is_leading(&self) -> bool {
        self.leading.load(Ordering::Acquire)
    }

    /// Records the wall clock and timestamp of a received frame.
    pub fn observe(&self, sender: u64, clock_ms: u64, timestamp_ms: u64) {
        self.observe_at(sender, clock_ms, timestamp_ms, Instant::now());
    }

    fn observe_at(&self, sender: u64, clock_ms: u64, timestamp_ms: u64, now: Instant) {
        let mut state = self.state.lock();
        if state.raise(timestamp_ms, now) {
            state.resumed = false;
        }
        let is_relevant = if state.voters.is_empty() {
            state.clocks.len() < MAX_UNKNOWN_CLOCKS || state.clocks.contains_key(&sender)
        } else {
            state.voters.contains(&sender)
        };
        if is_relevant && sender != state.member_id {
            let previous = state.clocks.insert(sender, Reading { clock_ms, taken_at: now });
            state.detect_step(previous, clock_ms, now);
        }
    }

    /// Records the timestamp of an applied entry.
    pub fn observe_timestamp(&self, timestamp_ms: u64) {
        self.state.lock().raise(timestamp_ms, Instant::now());
    }

    /// Issues a timestamp. Only the leader may use it.
    pub fn timestamp(&self) -> u64 {
        self.timestamp_at(|| self.wall_ms(), Instant::now())
    }

    fn timestamp_at(&self, wall_ms: impl FnOnce() -> u64, now: Instant) -> u64 {
        let mut state = self.state.lock();
        state.advance(wall_ms, now);
        state.timestamp_ms()
    }

    /// Returns the wall clock and timestamp for an outgoing frame. The leader issues a new timestamp, and other members repeat the last
    /// known one.
    pub(super) fn frame_times(&self) -> (u64, u64) {
        self.frame_times_at(self.wall_ms(), Instant::now())
    }

    fn frame_times_at(&self, wall_ms: u64, now: Instant) -> (u64, u64) {
        let mut state = self.state.lock();
        state.observe_local(wall_ms, now);
        if self.is_leading() {
            state.advance(|| wall_ms, now);
        }
        (wall_ms, state.timestamp_ms())
    }

    /// Returns the current time for a local read: the last received timestamp plus the time since, or the shard's time on the leader. It is
    /// never below `min_ms` or an earlier result.
    pub fn local_now(&self, min_ms: u64) -> u64 {
        self.local_now_at(min_ms, || self.wall_ms(), Instant::now())
    }

    fn local_now_at(&self, min_ms: u64, wall_ms: impl FnOnce() -> u64, now: Instant) -> u64 {
        let mut state = self.state.lock();
        let estimate = if self.is_leading() {
            state.advance(wall_ms, now);
            state.timestamp_ms()
        } else if state.time == 0 {
            state.median(wall_ms(), now)
        } else {
            to_millis(state.uncorrected(now))
        };
        // A delayed frame would move the estimate back by its delay.
        state.last_read_ms = state.last_read_ms.max(estimate);
        min_ms.max(state.last_read_ms)
    }

    /// Returns how many milliseconds a voter's clock is ahead of the voters' median, or `None` without a recent reading.
    pub fn skew_of(&self, member: u64) -> Option<i64> {
        let wall_ms = self.wall_ms();
        let now = Instant::now();
        let mut state = self.state.lock();
        let reading = *state.clocks.get(&member)?;
        let median = state.median(wall_ms, now);
        reading.is_fresh(now).then(|| difference(reading.extrapolate(now), median))
    }

    /// Returns how many milliseconds the local clock is ahead of the voters' median.
    pub fn skew_ms(&self) -> i64 {
        let wall_ms = self.wall_ms();
        difference(wall_ms, self.state.lock().median(wall_ms, Instant::now()))
    }

    /// Checks the local wall clock; call it several times per second. If the clock was stepped since the last poll, returns the step in
    /// milliseconds. A machine suspension also appears as a forward step.
    pub fn poll(&self) -> Option<i64> {
        let now = Instant::now();
        let wall_ms = self.wall_ms();
        let was_delayed = now.elapsed() > MAX_READ_GAP;
        self.poll_at(wall_ms, now, was_delayed)
    }

    fn poll_at(&self, wall_ms: u64, now: Instant, was_delayed: bool) -> Option<i64> {
        let mut state = self.state.lock();
        if self.is_leading() {
            // Advance even without requests, so that the estimates of followers and sweeps stay close to the next timestamp.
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

    /// Returns the shard's time without any wall clock correction.
    fn uncorrected(&self, now: Instant) -> u128 {
        self.time + now.saturating_duration_since(self.updated_at).as_nanos()
    }

    /// Raises the time to a received timestamp, and returns whether it was newer.
    fn raise(&mut self, timestamp_ms: u64, now: Instant) -> bool {
        let is_newer = timestamp_ms > self.timestamp_ms();
        if is_newer {
            self.time = nanos(timestamp_ms);
            self.updated_at = now;
        }
        is_newer
    }

    fn observe_local(&mut self, clock_ms: u64, now: Instant) {
        let previous = self.local.replace(Reading { clock_ms, taken_at: now });
        self.detect_step(previous, clock_ms, now);
    }

    fn detect_step(&mut self, previous: Option<Reading>, clock_ms: u64, now: Instant) {
        // The very first timestamp has nothing to continue from, and needs every reading.
        if self.time != 0 && previous.is_some_and(|previous| clock_ms.saturating_sub(previous.extrapolate(now)) >= MIN_STEP_MS) {
            self.stepped_at = Some(now);
        }
    }

    /// Advances the shard's time to `now`.
    fn advance(&mut self, wall_ms: impl FnOnce() -> u64, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated_at);
        if self.time != 0 && !self.resumed && elapsed < RESOLUTION {
            return;
        }
        let elapsed = elapsed.as_nanos();
        let expected = self.uncorrected(now);
        let wall_ms = wall_ms();
        self.observe_local(wall_ms, now);
        let may_jump = self.resumed || self.voters.len() > 1;
        self.time = match self.majority_bounds(wall_ms, now) {
            // Too few clocks are known for a correction, but the very first timestamp needs some value.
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

    /// Returns the latest time that a majority of the voters' clocks have reached, and the earliest that a majority have not passed.
    /// Returns `None` if fewer than a majority of the clocks are known.
    fn majority_bounds(&mut self, wall_ms: u64, now: Instant) -> Option<(u128, u128)> {
        self.sort(wall_ms, self.stepped_at, now);
        // Until the voters are known, every observed member counts as one.
        let majority = self.voters.len().max(self.clocks.len() + 1) / 2 + 1;
        let lower = self.sorted.len().checked_sub(majority)?;
        let nth = |index: usize| self.sorted.get(index).copied().map(nanos);
        Some((nth(lower)?, nth(majority - 1)?))
    }

    /// Returns the lower median of the known clocks, including the local one.
    fn median(&mut self, wall_ms: u64, now: Instant) -> u64 {
        self.sort(wall_ms, None, now);
        self.sorted.get((self.sorted.len() - 1) / 2).copied().unwrap_or(wall_ms)
    }

    /// Fills `sorted` with the local clock, and the fresh readings that are not older than `since`.
    fn sort(&mut self, wall_ms: u64, since: Option<Instant>, now: Instant) {
        self.sorted.clear();
        self.sorted.push(wall_ms);
        let others = self
            .clocks
            .values()
            .filter(|reading| reading.is_fresh(now) && Some(reading.taken_at) >= since);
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

/// Returns `clock_ms - other_ms`, saturating.
fn difference(clock_ms: u64, other_ms: u64) -> i64 {
    i64::try_from(i128::from(clock_ms) - i128::from(other_ms)).unwrap_or(if clock_ms > other_ms { i64::MAX } else { i64::MIN })
}

#[cfg(test)]
mod tests;
