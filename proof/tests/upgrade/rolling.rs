//! A group whose members change their programs one by one, while clients write and faults strike.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use kvfleet_proof::{
    fleet::{Binary, Disks, Fleet, FleetSpec},
    harness,
    history::{KeyMode, Load, OpMix, Recorder, Workload},
    nemesis::Fault,
    rng::SeededRng,
};

/// A group, its clients, and what happens to it.
pub struct RollingGroup {
    /// The members.
    pub fleet: Fleet,
    /// Clients that run from the beginning to the end.
    pub load: Load,
    binaries: Vec<Binary>,
    recorder: Recorder,
    prefix: String,
    rng: SeededRng,
    /// How long faults strike between two changes while the group is mixed; a quarter of it while it is not.
    fault_time: Duration,
    mixed_time: Duration,
    loads: u64,
    injected: BTreeMap<Fault, u32>,
}

impl RollingGroup {
    /// Three members of one program, and clients of each.
    pub async fn start(binary: &Binary, seed: u64, fault_time: Duration) -> Result<Self> {
        let spec = FleetSpec {
            binary: Some(binary.clone()),
            ..FleetSpec::three(Disks::Shared)
        };
        let fleet = Fleet::start(spec).await?;
        println!("logs in {}", fleet.log_dir());
        let rng = SeededRng::new(seed);
        let recorder = Recorder::default();
        let prefix = format!("upgrade-{seed}");
        let workload = Workload {
            clients: 6,
            ..Workload::mixed(&prefix)
        };
        let load = Load::start(&fleet, &workload, &rng.fork(0), &recorder)?;
        Ok(RollingGroup {
            binaries: vec![binary.clone(); fleet.size()],
            fleet,
            load,
            recorder,
            prefix,
            rng,
            fault_time,
            mixed_time: Duration::ZERO,
            loads: 1,
            injected: BTreeMap::new(),
        })
    }

    /// The members in a drawn order.
    pub fn shuffled_members(&mut self) -> Vec<usize> {
        let mut members: Vec<usize> = (0..self.fleet.size()).collect();
        for index in (1..members.len()).rev() {
            members.swap(index, self.rng.index(index + 1));
        }
        members
    }

    /// One of them.
    pub fn random_member(&mut self) -> usize {
        self.rng.index(self.fleet.size())
    }

    /// SIGTERM, and a start with another program. As in any rolling update the others are ready before, and this one after.
    pub async fn replace(&mut self, index: usize, binary: &Binary) -> Result<()> {
        self.fleet.wait_all_ready().await?;
        self.fleet.member(index).terminate()?;
        self.fleet.member(index).binary = binary.clone();
        self.fleet.start_member(index)?;
        self.binaries[index] = binary.clone();
        self.fleet.wait_ready(index).await?;
        Ok(())
    }

    /// Takes every member to a program, one after the other, with faults after each. The level stays what it is.
    pub async fn roll(&mut self, binary: &Binary, level: u32) -> Result<()> {
        for index in self.shuffled_members() {
            self.replace(index, binary).await?;
            self.run_faults().await?;
            for member in 0..self.fleet.size() {
                let found = self.fleet.report(member).await?.level;
                ensure!(found == Some(level), "member {member} is at {found:?}, and level {level} is held");
            }
        }
        Ok(())
    }

    /// Faults for a while, and a burst of writes that are never written over; ends with a group that is ready and has served.
    pub async fn run_faults(&mut self) -> Result<()> {
        let is_mixed = self.binaries.iter().any(|binary| *binary != self.binaries[0]);
        let fault_time = if is_mixed { self.fault_time } else { self.fault_time / 4 };
        let started = Instant::now();
        let unique = Workload {
            clients: 1,
            mix: OpMix::WRITES,
            keys: KeyMode::Unique,
            ..Workload::mixed(&self.prefix)
        };
        let mut unique = Some(Load::start(&self.fleet, &unique, &self.rng.fork(self.loads), &self.recorder)?);
        self.loads += 1;
        loop {
            let fault = Fault::random(&mut self.rng);
            fault.inject(&mut self.fleet, &mut self.rng).await?;
            *self.injected.entry(fault).or_default() += 1;
            if let Some(mut unique) = unique.take() {
                unique.wait_for(30).await?;
                unique.stop().await?;
            }
            let is_done = started.elapsed() >= fault_time;
            // Some faults meet a group that has recovered from the last, some do not.
            if is_done || self.rng.percent(60) {
                self.fleet.wait_all_ready().await?;
                self.load.wait_for(300).await?;
            }
            if is_done {
                break;
            }
        }
        if is_mixed {
            self.mixed_time += started.elapsed();
        }
        Ok(())
    }

    /// Ends the load; the history must be explained, and no member may have found its rows to be others than the rest's.
    pub async fn verify(mut self, label: &str) -> Result<()> {
        self.load.stop().await?;
        let faults: u32 = self.injected.values().sum();
        let label = format!("{label}, {faults} faults, both programs for {:.0?}", self.mixed_time);
        harness::verify(&mut self.fleet, &self.prefix, &self.recorder, &label).await;
        for member in &self.fleet.members {
            let quarantine = member
                .read_log()
                .lines()
                .find(|line| line.contains("quarantine"))
                .map(str::to_owned);
            ensure!(
                quarantine.is_none(),
                "{label}: member {}: {}",
                member.name,
                quarantine.unwrap_or_default()
            );
        }
        println!("faults: {:?}", self.injected);
        self.fleet.finish();
        Ok(())
    }
}
