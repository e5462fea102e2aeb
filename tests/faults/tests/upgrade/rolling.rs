//! Rolling upgrade of a group, one member at a time, under load and random faults.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_faults::{
    fault_cluster::{Binary, Disks, FaultCluster, FaultSpec, TENANT},
    harness,
    history::{KeyMode, Load, OpMix, Recorder, Workload},
    nemesis::Fault,
    rng::SeededRng,
};
use kvfleet_harness::wait;

/// Timeout for a change of the tenant's limits, including retries during an election.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster under load, and the state of its rolling upgrade.
pub struct RollingGroup {
    pub cluster: FaultCluster,
    /// Clients that run during the whole round.
    pub load: Load,
    recorder: Recorder,
    prefix: String,
    rng: SeededRng,
    /// Duration of the fault phase after each restart while versions are mixed. Otherwise the phase lasts a quarter of this.
    fault_time: Duration,
    mixed_time: Duration,
    loads: u64,
    injected: BTreeMap<Fault, u32>,
}

impl RollingGroup {
    /// Starts three members with `binary`, and clients for each.
    pub async fn start(binary: &Binary, seed: u64, fault_time: Duration) -> Result<Self> {
        let spec = FaultSpec {
            binary: Some(binary.clone()),
            ..FaultSpec::three(Disks::Shared)
        };
        let cluster = FaultCluster::start(spec).await?;
        let rng = SeededRng::new(seed);
        let recorder = Recorder::default();
        let prefix = format!("upgrade-{seed}");
        let workload = Workload {
            clients: 6,
            ..Workload::mixed(&prefix)
        };
        let load = Load::start(&cluster, &workload, &rng.fork(0), &recorder)?;
        Ok(RollingGroup {
            cluster,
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

    pub fn shuffled_members(&mut self) -> Vec<usize> {
        let mut members: Vec<usize> = (0..self.cluster.size()).collect();
        for index in (1..members.len()).rev() {
            members.swap(index, self.rng.index(index + 1));
        }
        members
    }

    pub fn random_member(&mut self) -> usize {
        self.rng.index(self.cluster.size())
    }

    /// Terminates a member and restarts it with `binary`. As in a rolling update, it waits for all members to be ready before, and for this
    /// one afterwards.
    pub async fn replace(&mut self, index: usize, binary: &Binary) -> Result<()> {
        self.cluster.wait_all_ready().await?;
        self.cluster.member(index).terminate()?;
        self.cluster.member(index).binary = binary.clone();
        self.cluster.start_member(index)?;
        self.cluster.wait_ready(index).await?;
        Ok(())
    }

    /// Restarts every member with `binary`, with a fault phase after each. The feature level must stay at `level`.
    pub async fn roll(&mut self, binary: &Binary, level: u32) -> Result<()> {
        for index in self.shuffled_members() {
            self.replace(index, binary).await?;
            self.change_limits(index).await?;
            self.run_faults().await?;
            for member in 0..self.cluster.size() {
                let found = self.cluster.report(member).await?.level;
                ensure!(
                    found == Some(level),
                    "member {member} is at {found:?}, but level {level} should be held"
                );
            }
        }
        Ok(())
    }

    /// Changes a limit of the tenant through a member. Both versions must write the same rows, or their digests differ.
    async fn change_limits(&self, index: usize) -> Result<()> {
        let admin = self.cluster.group.admin()?;
        let address = self.cluster.admin_port(index);
        wait::until(ADMIN_TIMEOUT, async || {
            let mut config = admin.tenant(address, TENANT).await?.context("the tenant is missing")?.config;
            config.limits.quota_keys -= 1;
            admin.put_tenant(address, TENANT, &config.into()).await?;
            Ok(())
        })
        .await
    }

    /// Injects faults for a while, with a burst of writes to unique keys. Returns once all members are ready and have served requests.
    pub async fn run_faults(&mut self) -> Result<()> {
        let members = &self.cluster.members;
        let is_mixed = members.iter().any(|member| member.binary != members[0].binary);
        let fault_time = if is_mixed { self.fault_time } else { self.fault_time / 4 };
        let started = Instant::now();
        let unique = Workload {
            clients: 1,
            mix: OpMix::WRITES,
            keys: KeyMode::Unique,
            ..Workload::mixed(&self.prefix)
        };
        let mut unique = Some(Load::start(&self.cluster, &unique, &self.rng.fork(self.loads), &self.recorder)?);
        self.loads += 1;
        loop {
            let fault = Fault::random(&mut self.rng);
            fault.inject(&mut self.cluster, &mut self.rng).await?;
            *self.injected.entry(fault).or_default() += 1;
            if let Some(mut unique) = unique.take() {
                unique.wait_for(30).await?;
                unique.stop().await?;
            }
            let is_done = started.elapsed() >= fault_time;
            // Only some faults wait for the group to recover from the previous one.
            if is_done || self.rng.percent(60) {
                self.cluster.wait_all_ready().await?;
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

    /// Stops the load. Checks that the history is linearizable, and that no member was quarantined for diverging rows.
    pub async fn verify(mut self, label: &str) -> Result<()> {
        self.load.stop().await?;
        let faults: u32 = self.injected.values().sum();
        let label = format!("{label}, {faults} faults, mixed versions for {:.0?}", self.mixed_time);
        harness::verify(&mut self.cluster, &self.prefix, &self.recorder, &label).await;
        for member in &self.cluster.members {
            if let Some(line) = member.full_log().lines().find(|line| line.contains("quarantine")) {
                bail!("{label}: member {}: {line}", member.name);
            }
        }
        println!("faults: {:?}", self.injected);
        self.cluster.finish();
        Ok(())
    }
}
