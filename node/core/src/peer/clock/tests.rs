//! Tests of the shard clock.

use super::*;

const NOON: u64 = 1_800_000_000_000;
const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
/// Interval between the leader's frames to each follower.
const FRAME_INTERVAL: Duration = Duration::from_millis(75);
/// Allowed error of a time that is derived from received frames.
const TOLERANCE_MS: u64 = 100;

/// Members with adjustable wall clocks and a shared monotonic time.
struct Cluster {
    clocks: Vec<ShardClock>,
    offsets: Vec<i64>,
    started: Instant,
    now: Instant,
}

impl Cluster {
    fn new(members: usize) -> Cluster {
        let clocks: Vec<ShardClock> = (0..members).map(|index| ShardClock::new(index as u64)).collect();
        for clock in &clocks {
            clock.set_voters((0..members as u64).collect());
        }
        let started = Instant::now();
        Cluster {
            offsets: vec![0; members],
            clocks,
            started,
            now: started,
        }
    }

    fn true_time(&self) -> u64 {
        NOON + millis(self.now - self.started)
    }

    fn wall(&self, index: usize) -> u64 {
        self.true_time().saturating_add_signed(self.offsets[index])
    }

    fn send_frame(&self, from: usize, to: usize) {
        let (clock_ms, timestamp_ms) = self.clocks[from].frame_times_at(self.wall(from), self.now);
        self.clocks[to].observe_at(from as u64, clock_ms, timestamp_ms, self.now);
    }

    /// Advances time with `leader` leading.
    fn run(&mut self, time: Duration, leader: usize) {
        for (index, clock) in self.clocks.iter().enumerate() {
            clock.set_leading(index == leader);
        }
        let until = self.now + time;
        while self.now < until {
            self.clocks[leader].poll_at(self.wall(leader), self.now, false);
            for index in (0..self.clocks.len()).filter(|index| *index != leader) {
                self.send_frame(index, leader);
                self.send_frame(leader, index);
            }
            self.now += FRAME_INTERVAL.min(until - self.now);
        }
    }

    fn timestamp(&self, leader: usize) -> u64 {
        self.clocks[leader].timestamp_at(|| self.wall(leader), self.now)
    }

    fn local(&self, index: usize) -> u64 {
        self.clocks[index].local_now_at(0, || self.wall(index), self.now)
    }
}

fn is_close(actual: u64, expected: u64) -> bool {
    actual.abs_diff(expected) <= TOLERANCE_MS
}

#[test]
fn single_clock_step_never_makes_time_jump() {
    for members in [1, 2, 3, 5] {
        for skewed in 0..members.min(3) {
            for step in [10_000, -10_000, 2 * HOUR, -2 * HOUR, DAY, -DAY] {
                let mut cluster = Cluster::new(members);
                cluster.run(Duration::from_secs(5), 0);
                cluster.offsets[skewed] = step;
                for leader in [0, members - 1, skewed] {
                    let before = cluster.timestamp(leader);
                    cluster.run(Duration::from_secs(10), leader);
                    let elapsed = cluster.timestamp(leader) - before;
                    let context = format!("{members} members, {skewed} stepped by {step} ms, {leader} leads: {elapsed} ms in 10 s");
                    if members > 1 {
                        assert!(is_close(elapsed, 10_000), "{context}");
                        assert!(is_close(cluster.timestamp(leader), cluster.true_time()), "{context}");
                    } else {
                        assert!(is_close(elapsed, if step > 0 { 10_100 } else { 9_000 }), "{context}");
                    }
                    for index in 0..members {
                        assert!(
                            is_close(cluster.local(index), cluster.timestamp(leader)),
                            "{context}, {index} reads"
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn time_catches_up_after_a_full_outage() {
    for members in [1, 2, 3, 5] {
        for (skewed, offset) in [(0, 0), (0, DAY), (0, -DAY), (members - 1, DAY), (members - 1, -DAY)] {
            // A single member has only its own clock. With two members, one slow clock prevents a majority.
            if offset != 0 && (members == 1 || (members == 2 && offset < 0)) {
                continue;
            }
            let mut cluster = Cluster::new(members);
            for clock in &cluster.clocks {
                clock.state.lock().raise(NOON.saturating_add_signed(-DAY), cluster.now);
            }
            cluster.offsets[skewed] = offset;
            cluster.run(Duration::from_millis(300), 0);
            assert!(
                is_close(cluster.timestamp(0), cluster.true_time()),
                "{members} members, {skewed} is off by {offset} ms: {} ms",
                difference(cluster.timestamp(0), cluster.true_time())
            );
        }
    }
}

#[test]
fn time_slows_down_until_wall_clocks_catch_up() {
    for members in [1, 2, 3, 5] {
        let mut cluster = Cluster::new(members);
        for clock in &cluster.clocks {
            clock.state.lock().raise(NOON.saturating_add_signed(DAY), cluster.now);
        }
        cluster.run(Duration::from_secs(100), 0);
        let elapsed = cluster.timestamp(0) - NOON.saturating_add_signed(DAY);
        assert!(is_close(elapsed, 90_000), "{members} members: {elapsed} ms in 100 s");

        let mut cluster = Cluster::new(members);
        for clock in &cluster.clocks {
            clock.state.lock().raise(NOON + 1_000, cluster.now);
        }
        cluster.run(Duration::from_secs(11), 0);
        assert!(is_close(cluster.timestamp(0), cluster.true_time()), "{members} members");
    }
}

#[test]
fn single_voter_slews_to_its_clock_and_jumps_only_at_startup() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(1), 0);
    cluster.offsets[0] = HOUR;
    cluster.run(Duration::from_secs(100), 0);
    let last = cluster.timestamp(0);
    assert!(
        is_close(last, cluster.true_time() + 1_000),
        "time runs 1% faster: {}",
        difference(last, cluster.true_time())
    );
    // The process restarts.
    let restarted = ShardClock::new(0);
    restarted.set_voters(vec![0]);
    restarted.state.lock().raise(last, cluster.now);
    assert_eq!(restarted.timestamp_at(|| cluster.wall(0), cluster.now), cluster.wall(0));
    let later = cluster.now + Duration::from_secs(10);
    let stepped = cluster.wall(0) + HOUR.unsigned_abs();
    assert_eq!(
        restarted.timestamp_at(|| stepped, later),
        cluster.wall(0) + 10_100,
        "only the first timestamp jumps"
    );
}

#[test]
fn first_timestamp_uses_the_majority_of_clocks() {
    let now = Instant::now();
    let clock = ShardClock::new(1);
    clock.set_voters(Vec::new());
    // The votes arrive shortly before the voters are known.
    clock.observe_at(2, NOON, 0, now);
    clock.observe_at(3, NOON + 3, 0, now);
    clock.set_voters(vec![1, 2, 3]);
    let day_ahead = NOON.saturating_add_signed(DAY);
    assert_eq!(clock.timestamp_at(|| day_ahead, now), NOON + 3);
}

#[test]
fn timestamps_are_monotonic() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1), 0);
    let first = cluster.timestamp(0);
    cluster.clocks[0].observe_at(1, cluster.wall(1), first + 500, cluster.now);
    assert_eq!(
        cluster.timestamp(0),
        first + 500,
        "a received timestamp is a lower bound for the next one"
    );
    cluster.offsets = vec![-DAY; 3];
    for _ in 0..100 {
        let before = cluster.timestamp(0);
        cluster.run(Duration::from_millis(20), 0);
        assert!(cluster.timestamp(0) > before, "time keeps advancing");
    }
}

#[test]
fn frequent_timestamps_lose_no_time() {
    for offset in [0, HOUR, -HOUR] {
        let clock = ShardClock::new(1);
        clock.set_voters(vec![1]);
        let mut now = Instant::now();
        let started = now;
        let first = clock.timestamp_at(|| NOON, now);
        while now < started + Duration::from_secs(1) {
            now += Duration::from_micros(70);
            clock.timestamp_at(|| (NOON + millis(now - started)).saturating_add_signed(offset), now);
        }
        let expected = if offset > 0 {
            1_010
        } else if offset < 0 {
            900
        } else {
            1_000
        };
        let elapsed = clock.timestamp_at(|| NOON, now) - first;
        assert!(elapsed.abs_diff(expected) <= 3, "ahead by {offset}: {elapsed} ms in a second");
    }
}

#[test]
fn non_voter_and_stale_clocks_are_ignored() {
    let clock = ShardClock::new(1);
    clock.set_voters(vec![1, 2, 3]);
    let now = Instant::now();
    clock.observe_at(8, NOON + 9_000, 0, now);
    clock.observe_at(9, NOON + 9_000, 0, now);
    assert_eq!(clock.timestamp_at(|| NOON, now), NOON);
    clock.observe_at(2, NOON + 9_000, 0, now);
    clock.observe_at(3, NOON + 9_000, 0, now);
    let later = now + READING_TTL + Duration::from_millis(1);
    assert_eq!(clock.timestamp_at(|| NOON + 30_001, later), NOON + 30_001);
}

#[test]
fn unknown_clocks_are_bounded() {
    let clock = ShardClock::new(1);
    for sender in 2..1_000 {
        clock.observe_at(sender, NOON, 0, Instant::now());
    }
    assert_eq!(clock.state.lock().clocks.len(), MAX_UNKNOWN_CLOCKS);
}

#[test]
fn follower_repeats_the_last_received_timestamp() {
    let clock = ShardClock::new(1);
    clock.set_voters(vec![1, 2, 3]);
    let now = Instant::now();
    clock.observe_at(2, NOON, NOON, now);
    assert_eq!(clock.frame_times_at(NOON + 7, now + Duration::from_secs(1)), (NOON + 7, NOON));
    assert_eq!(clock.local_now_at(0, || 0, now + Duration::from_secs(1)), NOON + 1_000);
    assert_eq!(clock.local_now_at(u64::MAX, || 0, now), u64::MAX);
}

#[test]
fn delayed_frame_does_not_move_local_time_back() {
    let clock = ShardClock::new(1);
    clock.set_voters(vec![1, 2, 3]);
    let now = Instant::now();
    clock.observe_at(2, NOON, NOON, now);
    let later = now + Duration::from_secs(1);
    assert_eq!(clock.local_now_at(0, || 0, later), NOON + 1_000);
    clock.observe_at(2, NOON + 100, NOON + 100, later);
    assert_eq!(clock.local_now_at(0, || 0, later), NOON + 1_000);
    assert_eq!(clock.local_now_at(0, || 0, later + Duration::from_secs(1)), NOON + 1_100);
}

#[test]
fn local_clock_step_is_reported_once() {
    let clock = ShardClock::new(1);
    let now = Instant::now();
    let poll = |after_ms: u64, offset: i64, was_delayed: bool| {
        let time = now + Duration::from_millis(after_ms);
        clock.poll_at((NOON + after_ms).saturating_add_signed(offset), time, was_delayed)
    };
    assert_eq!(poll(0, 0, false), None);
    assert_eq!(poll(100, 20, false), None, "a slew is not a step");
    assert_eq!(poll(200, 2 * HOUR, false), Some(2 * HOUR - 20));
    assert_eq!(poll(300, 2 * HOUR, false), None);
    assert_eq!(poll(400, DAY, true), None, "the process was stopped between the two readings");
    assert_eq!(poll(500, 0, false), None, "a delayed poll is not used as a baseline");
    assert_eq!(poll(600, -DAY, false), Some(-DAY));
}

#[test]
fn clocks_that_are_wrong_one_after_the_other_are_no_majority() {
    for second in [0, 1] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(1), 0);
        cluster.offsets[2] = DAY;
        cluster.run(Duration::from_secs(1), 0);
        // The leader does not learn that this clock is corrected.
        cluster.clocks.pop();
        cluster.offsets[second] = DAY;
        cluster.run(Duration::from_secs(1), 0);
        assert!(is_close(cluster.timestamp(0), cluster.true_time()), "member {second} stepped");
    }
}
