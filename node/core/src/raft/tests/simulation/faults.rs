//! Injects random faults, and schedules their recovery.

use std::{collections::BTreeMap, time::Duration};

use fastrand::Rng;

use super::{
    cluster::Cluster,
    member::{id, name},
};

/// An action that ends a fault.
enum Recovery {
    Start(usize),
    Resume(usize),
    Repair(usize, usize),
    Release(usize, usize),
    FailRate,
    Clock(usize),
}

/// Active faults, and counts of all faults so far.
#[derive(Default)]
pub(super) struct Faults {
    recoveries: BTreeMap<(u64, usize), Recovery>,
    sequence: usize,
    pub(super) count: u64,
    pub(super) crashes: u64,
    pub(super) damaged: u64,
    next_tick: u64,
}

impl Faults {
    /// Ends and injects the faults that are due at `tick`.
    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, rng: &mut Rng, tick: u64) {
        while let Some(entry) = self.recoveries.first_entry().filter(|entry| entry.key().0 <= tick) {
            recover(cluster, entry.remove());
        }
        if tick < self.next_tick {
            return;
        }
        self.next_tick = tick + 100 + rng.u64(..900);
        self.inject(cluster, rng, tick);
    }

    /// Ends all active faults.
    pub(super) fn heal(&mut self, cluster: &mut Cluster<'_>) {
        for (_, recovery) in std::mem::take(&mut self.recoveries) {
            recover(cluster, recovery);
        }
    }

    fn schedule(&mut self, tick: u64, recovery: Recovery) {
        self.sequence += 1;
        self.recoveries.insert((tick, self.sequence), recovery);
    }

    fn inject(&mut self, cluster: &mut Cluster<'_>, rng: &mut Rng, tick: u64) {
        self.count += 1;
        let count = cluster.members.len();
        let idx = rng.u64(..count as u64) as usize;
        let other = (idx + 1 + rng.u64(..count as u64 - 1) as usize) % count;
        let ends_at = tick + 200 + rng.u64(..2_500);
        match rng.u64(..20) {
            0..3 => self.crash(cluster, rng, idx, ends_at, false),
            3..6 => self.crash(cluster, rng, idx, ends_at, true),
            6 => {
                for idx in 0..count {
                    let until = tick + 50 + rng.u64(..600);
                    self.crash(cluster, rng, idx, until, true);
                }
            }
            7..10 => {
                if cluster.is_up(idx) {
                    cluster.trace(format!("m{idx} is paused"));
                    cluster.with_process(idx, |process| process.pause());
                    self.schedule(ends_at, Recovery::Resume(idx));
                }
            }
            10..12 => {
                for other in (0..count).filter(|other| *other != idx) {
                    self.partition(cluster, idx, other, ends_at);
                }
            }
            12 => self.partition(cluster, idx, other, ends_at),
            13 | 14 => {
                if cluster.faulty_links.insert(pair(idx, other)) {
                    cluster.trace(format!("messages from m{idx} to m{other} are dropped"));
                    cluster.sim.partition_oneway(name(idx), name(other));
                    self.schedule(ends_at, Recovery::Repair(idx, other));
                }
            }
            15 => {
                if cluster.faulty_links.insert(pair(idx, other)) {
                    cluster.trace(format!("messages between m{idx} and m{other} are delayed"));
                    cluster.sim.hold(name(idx), name(other));
                    self.schedule(tick + 50 + rng.u64(..1_000), Recovery::Release(idx, other));
                }
            }
            16 => {
                cluster.trace("messages are lost".to_owned());
                cluster.sim.set_fail_rate(0.02);
                self.schedule(ends_at, Recovery::FailRate);
            }
            17 | 18 => {
                // Skew one clock at a time: for any group size, the shard's time tolerates one wrong clock.
                if self.recoveries.values().any(|pending| matches!(pending, Recovery::Clock(_))) {
                    return;
                }
                // Target the leader half of the time.
                let idx = if rng.u64(..2) == 0 { cluster.leader().unwrap_or(idx) } else { idx };
                let offset_ms = random_clock_step(rng);
                cluster.trace(format!("the clock of m{idx} steps by {offset_ms} ms"));
                cluster.set_clock_offset(idx, offset_ms);
                self.schedule(ends_at + 3_000, Recovery::Clock(idx));
            }
            _ => self.damage(cluster, rng, idx, ends_at),
        }
    }

    fn partition(&mut self, cluster: &mut Cluster<'_>, idx: usize, other: usize, until: u64) {
        if cluster.faulty_links.insert(pair(idx, other)) {
            cluster.trace(format!("m{idx} and m{other} are partitioned"));
            cluster.sim.partition(name(idx), name(other));
            self.schedule(until, Recovery::Repair(idx, other));
        }
    }

    /// Kills a member. With `power_loss`, it also loses a random part of its unflushed log.
    fn crash(&mut self, cluster: &mut Cluster<'_>, rng: &mut Rng, idx: usize, until: u64, power_loss: bool) {
        if !cluster.is_up(idx) {
            return;
        }
        self.crashes += 1;
        if power_loss && rng.u64(..2) == 0 {
            // Cut the power in the middle of an upcoming write.
            cluster.members[idx].disk.cut_power_after(rng.u64(..8));
            cluster.step_by(Duration::from_millis(1 + rng.u64(..3)));
        }
        cluster.crash(idx);
        if power_loss {
            cluster.members[idx].disk.power_cycle(rng);
        }
        cluster.members[idx].store.crash(rng);
        cluster.trace(format!(
            "m{idx} ({}) {}",
            id(idx),
            if power_loss { "loses power" } else { "is killed" }
        ));
        self.schedule(until, Recovery::Start(idx));
    }

    /// Kills a member and flips a bit in its log. Damages at most a minority of the members.
    fn damage(&mut self, cluster: &mut Cluster<'_>, rng: &mut Rng, idx: usize, until: u64) {
        if self.damaged as usize >= (cluster.members.len() - 1) / 2 || !cluster.is_up(idx) || cluster.world.tick() < 3_000 {
            return;
        }
        self.crash(cluster, rng, idx, until, false);
        let disk = &cluster.members[idx].disk;
        let segments: Vec<_> = crate::log::Disk::list(disk)
            .unwrap()
            .into_iter()
            .filter(|file| file.ends_with(".seg"))
            .collect();
        let file = &segments[rng.u64(..segments.len() as u64) as usize];
        let mut bytes = disk.bytes(file);
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) as u64 + 1;
        let offset = rng.u64(..used) as usize;
        bytes[offset] ^= 1 << rng.u64(..8);
        disk.set_bytes(file, &bytes);
        self.damaged += 1;
        cluster.trace(format!("byte {offset} of {file} on m{idx} is corrupted"));
    }
}

/// Returns a clock step in milliseconds.
fn random_clock_step(rng: &mut Rng) -> i64 {
    match rng.u64(..6) {
        0 => 10_000,
        1 => -10_000,
        2 => 86_400_000,
        3 => -86_400_000,
        _ => rng.u64(..20_000) as i64 - 10_000,
    }
}

fn pair(idx: usize, other: usize) -> (usize, usize) {
    (idx.min(other), idx.max(other))
}

fn recover(cluster: &mut Cluster<'_>, recovery: Recovery) {
    match recovery {
        Recovery::Start(idx) => cluster.start(idx),
        Recovery::Resume(idx) => {
            cluster.trace(format!("m{idx} is resumed"));
            cluster.with_process(idx, |process| process.resume());
        }
        Recovery::Repair(idx, other) => {
            cluster.faulty_links.remove(&pair(idx, other));
            cluster.trace(format!("m{idx} and m{other} are connected again"));
            cluster.sim.repair(name(idx), name(other));
        }
        Recovery::Release(idx, other) => {
            cluster.faulty_links.remove(&pair(idx, other));
            cluster.trace(format!("messages between m{idx} and m{other} arrive"));
            cluster.sim.release(name(idx), name(other));
        }
        Recovery::FailRate => {
            cluster.trace("no more messages are lost".to_owned());
            cluster.sim.set_fail_rate(0.0);
        }
        Recovery::Clock(idx) => {
            cluster.trace(format!("the clock of m{idx} is correct again"));
            cluster.set_clock_offset(idx, 0);
        }
    }
}
