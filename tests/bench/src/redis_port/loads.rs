//! Starts kvfleet with its Redis port, and runs one load at a time on it.

use std::{net::SocketAddr, thread, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use kvfleet_harness::cluster::Port;

use super::case::{Case, Sample};
use crate::{
    cluster::Cluster,
    isolation::{client::TenantClient, light::LightTenant},
    kvfleet::OTHER,
    launcher::Launcher,
    load::{self, Load, LoadMode, LoadStats},
    request::{BATCH_SIZE, Template},
    workload,
};

const MEMBERS: usize = 3;
const CLIENTS: usize = 64;

pub struct Loads {
    kvfleet: Cluster,
    keys: usize,
    duration: Duration,
}

impl Loads {
    /// Starts the members, and writes their records.
    pub fn start(launcher: &Launcher, keys: usize, duration: Duration) -> Result<Self> {
        let (mut kvfleet, _) = launcher.start_with_redis(MEMBERS, "")?;
        LightTenant::prepare(&TenantClient::new(&kvfleet, OTHER)?)?;
        workload::fill(&mut kvfleet, keys)?;
        kvfleet.wait_idle()?;
        Ok(Loads { kvfleet, keys, duration })
    }

    /// Runs one load, and waits until the system is idle again. Fails if any request fails.
    pub fn measure(&mut self, case: Case) -> Result<Sample> {
        self.kvfleet.refresh_leader()?;
        let sets = |commands| self.port_load(Template::redis_sets(commands, self.keys), CLIENTS);
        let load = match case {
            Case::Set => sets(1),
            Case::FollowerSet => Load {
                address: self
                    .kvfleet
                    .member_addresses(Port::Redis)
                    .nth((self.kvfleet.leader + 1) % MEMBERS)
                    .context("no follower")?,
                ..sets(1)
            },
            Case::Alone => return run_light(self.light_tenant()?),
            Case::BesidePipelines => {
                let (sample, busy) = self.measure_beside(sets(BATCH_SIZE))?;
                ensure!(busy.errors.is_empty(), "failed pipelines: {:?}", busy.errors);
                return Ok(sample);
            }
            Case::BesideScript => {
                let script = Template::redis_pipelines(&[&[b"EVAL", b"while true do end", b"0"]], 1, self.keys);
                let (sample, busy) = self.measure_beside(self.port_load(script, 1))?;
                // A script times out after a second. More frequent errors mean that it did not run.
                let max_timeouts = self.neighbour_duration().as_secs() + 2;
                let timed_out = busy.total == 0 && busy.errors.iter().all(|(code, count)| code == "ERR" && *count <= max_timeouts);
                ensure!(timed_out, "the script did not run until its timeout: {:?}", busy.errors);
                return Ok(sample);
            }
        };
        let stats = workload::measure_load(&self.kvfleet, &load, None)?;
        ensure!(stats.errors.is_empty(), "failed requests: {:?}", stats.errors);
        Ok(Sample::Load(stats))
    }

    /// Measures the light tenant while another tenant sends `load`.
    fn measure_beside(&self, mut load: Load) -> Result<(Sample, LoadStats)> {
        let light = self.light_tenant()?;
        load.mode = LoadMode::Timed {
            warm_up: Duration::ZERO,
            duration: self.neighbour_duration(),
        };
        let (started, start) = std::sync::mpsc::channel();
        let busy = thread::spawn(move || load::run(&load, || Ok(started.send(())?)));
        start.recv()?;
        thread::sleep(self.warm_up());
        let sample = run_light(light);
        let (busy, ..) = busy.join().map_err(|_| anyhow!("the neighbour's thread panicked"))??;
        self.kvfleet.wait_idle()?;
        Ok((sample?, busy))
    }

    fn warm_up(&self) -> Duration {
        self.duration / 5
    }

    /// The light tenant runs longer than other loads, because it sends few requests.
    fn light_duration(&self) -> Duration {
        2 * self.duration
    }

    /// The neighbour starts before the light tenant, and ends after it.
    fn neighbour_duration(&self) -> Duration {
        self.light_duration() + 2 * self.warm_up()
    }

    fn light_tenant(&self) -> Result<LightTenant> {
        let client = TenantClient::new(&self.kvfleet, OTHER)?;
        LightTenant::connect(&client, self.light_duration(), &mut fastrand::Rng::with_seed(1))
    }

    fn load(&self, address: SocketAddr, template: Template, connections: usize) -> Load {
        Load {
            address,
            template,
            connections,
            threads: 2,
            mode: LoadMode::Timed {
                warm_up: self.warm_up(),
                duration: self.duration,
            },
        }
    }

    /// Returns a load for the leader's Redis port.
    fn port_load(&self, template: Template, connections: usize) -> Load {
        let address = self.kvfleet.leader_address(Port::Redis);
        self.load(address, template.with_password(&self.kvfleet.token), connections)
    }
}

fn run_light(light: LightTenant) -> Result<Sample> {
    let stats = light.run()?;
    ensure!(stats.errors.is_empty(), "failed requests of the light tenant: {:?}", stats.errors);
    Ok(Sample::Light(Box::new(stats)))
}
