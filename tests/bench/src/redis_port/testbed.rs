//! Starts kvfleet with its Redis port, and Redis, and runs one load at a time on them.

use std::{fmt, net::SocketAddr, thread, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use kvfleet_harness::{cluster::Port, wait};

use crate::{
    cluster::{Cluster, System},
    kvfleet::{self, OTHER, TenantKind},
    launcher::Launcher,
    load::{self, Load, LoadMode, LoadStats},
    neighbours::isolation::{
        client::TenantClient,
        light::{LightStats, LightTenant},
    },
    redis_client::RedisClient,
    request::{BATCH_SIZE, KEY_PLACEHOLDER, Operation, Template, VALUE_PLACEHOLDER, redis_command},
    workload::{self, RunStats},
};

const MEMBERS: usize = 3;
const CLIENTS: usize = 64;
const SET: &[&[u8]] = &[b"SET", KEY_PLACEHOLDER, VALUE_PLACEHOLDER];
const INCR: &[&[u8]] = &[b"INCR", b"counter"];
/// A fixed-window rate limiter.
pub const LIMITER: &str = "local hits = redis.call('INCR', KEYS[1])
if redis.call('PTTL', KEYS[1]) < 0 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return hits";

/// A load. They run in this order, which keeps each one close to its baselines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    BesideScript,
    Alone,
    BesidePipelines,
    RestGet,
    Get,
    FollowerSet,
    RestPut,
    RedisSet,
    Set,
    Limiter,
    Incr,
    RedisIncr,
    OneSet,
    OnePipeline,
    Pipelines,
    RedisPipelines,
}

impl Case {
    pub fn title(self) -> &'static str {
        match self {
            Case::BesideScript => "light tenant beside an endless script",
            Case::Alone => "light tenant alone",
            Case::BesidePipelines => "light tenant beside pipelines",
            Case::RestGet => "REST: get",
            Case::Get => "GET",
            Case::FollowerSet => "SET through a follower",
            Case::RestPut => "REST: put",
            Case::RedisSet => "Redis: SET",
            Case::Set => "SET",
            Case::Limiter => "limiter script on one key",
            Case::Incr => "INCR of one key",
            Case::RedisIncr => "Redis: INCR of one key",
            Case::OneSet => "SET, one client",
            Case::OnePipeline => "pipeline of 100 SETs, one client",
            Case::Pipelines => "pipeline of 100 SETs",
            Case::RedisPipelines => "Redis: pipeline of 100 SETs",
        }
    }

    fn runs_on_redis(self) -> bool {
        matches!(self, Case::RedisSet | Case::RedisIncr | Case::RedisPipelines)
    }
}

/// The result of one load in one round.
pub enum Sample {
    Load(RunStats),
    Light(Box<LightStats>),
}

impl fmt::Display for Sample {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sample::Load(stats) => stats.fmt(formatter),
            Sample::Light(stats) => stats.fmt(formatter),
        }
    }
}

pub struct Testbed {
    kvfleet: Cluster,
    /// The Redis port of each member of `kvfleet`.
    addresses: Vec<SocketAddr>,
    redis: Option<Cluster>,
    keys: usize,
    duration: Duration,
}

impl Testbed {
    /// Starts the systems that `cases` need, and writes their records.
    pub fn start(launcher: &Launcher, cases: &[Case], keys: usize, duration: Duration) -> Result<Self> {
        let needs_redis = cases.iter().any(|case| case.runs_on_redis());
        let redis = needs_redis.then(|| launcher.start(System::Redis, MEMBERS)).transpose()?;
        let local = launcher.build_kvfleet(MEMBERS, TenantKind::Store, "")?;
        let mut testbed = Testbed {
            addresses: local.members.iter().map(|member| member.address(Port::Redis)).collect(),
            kvfleet: kvfleet::start_with_redis(local)?.0,
            redis,
            keys,
            duration,
        };
        // A new cluster refuses this until it has raised its feature level.
        let probe = || testbed.call(&[b"SET", b"probe", b"1", b"PX", b"1"]);
        wait::blocking(wait::TIMEOUT, || probe().ok()).or_else(|_| probe())?;
        LightTenant::prepare(&testbed.light_client()?)?;
        for cluster in testbed.redis.iter_mut().chain([&mut testbed.kvfleet]) {
            workload::fill(cluster, keys)?;
            cluster.wait_idle()?;
        }
        Ok(testbed)
    }

    /// Runs one load, and waits until the system is idle again. Fails if any request fails.
    pub fn measure(&mut self, case: Case) -> Result<Sample> {
        self.kvfleet.refresh_leader()?;
        let redis = self.redis.as_ref().filter(|_| case.runs_on_redis());
        let cluster = redis.unwrap_or(&self.kvfleet);
        let keys = self.keys;
        let baseline = |template| self.load(cluster.address, template, CLIENTS);
        let pipeline = |words: &[&[u8]], commands| Template::redis_pipelines(&[words], commands, keys);
        let load = match case {
            Case::RestGet => baseline(cluster.template(Operation::Gets, keys)),
            Case::RestPut | Case::RedisSet => baseline(cluster.template(Operation::Puts, keys)),
            Case::RedisIncr => baseline(Template::redis_replicated(INCR, 1, keys)),
            Case::RedisPipelines => baseline(Template::redis_replicated(SET, BATCH_SIZE, keys)),
            Case::Get => self.port_load(Template::redis(Operation::Gets, keys), CLIENTS)?,
            Case::Set => self.port_load(pipeline(SET, 1), CLIENTS)?,
            Case::Incr => self.port_load(pipeline(INCR, 1), CLIENTS)?,
            Case::Pipelines => self.port_load(pipeline(SET, BATCH_SIZE), CLIENTS)?,
            Case::OneSet => self.port_load(pipeline(SET, 1), 1)?,
            Case::OnePipeline => self.port_load(pipeline(SET, BATCH_SIZE), 1)?,
            Case::FollowerSet => Load {
                address: self.address((self.kvfleet.leader + 1) % MEMBERS)?,
                ..self.port_load(pipeline(SET, 1), CLIENTS)?
            },
            Case::Limiter => {
                let sha = self.call(&[b"SCRIPT", b"LOAD", LIMITER.as_bytes()])?;
                self.port_load(pipeline(&[b"EVALSHA", sha.as_bytes(), b"1", b"limiter", b"60000"], 1), CLIENTS)?
            }
            Case::Alone => return run_light(self.light_tenant()?),
            Case::BesidePipelines => {
                let (sample, busy) = self.measure_beside(self.port_load(pipeline(SET, BATCH_SIZE), CLIENTS)?)?;
                ensure!(busy.errors.is_empty(), "failed pipelines: {:?}", busy.errors);
                return Ok(sample);
            }
            Case::BesideScript => {
                let (sample, busy) = self.measure_beside(self.port_load(pipeline(&[b"EVAL", b"while true do end", b"0"], 1), 1)?)?;
                // A script times out after a second. More frequent errors mean that it did not run.
                let max_timeouts = self.neighbour_duration().as_secs() + 2;
                let timed_out = busy.total == 0 && busy.errors.iter().all(|(code, count)| code == "ERR" && *count <= max_timeouts);
                ensure!(timed_out, "the script did not run until its timeout: {:?}", busy.errors);
                return Ok(sample);
            }
        };
        let stats = workload::measure_load(cluster, &load, None)?;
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
        LightTenant::connect(&self.light_client()?, self.light_duration(), &mut fastrand::Rng::with_seed(1))
    }

    fn light_client(&self) -> Result<TenantClient> {
        Ok(TenantClient {
            address: self.kvfleet.address,
            name: OTHER,
            token: kvfleet::token(&self.kvfleet, OTHER)?,
        })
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
    fn port_load(&self, mut template: Template, connections: usize) -> Result<Load> {
        template.password = Some(self.kvfleet.token.clone());
        Ok(self.load(self.address(self.kvfleet.leader)?, template, connections))
    }

    fn address(&self, member: usize) -> Result<SocketAddr> {
        self.addresses.get(member).copied().context("no such member")
    }

    /// Sends one command to the leader, and returns its reply as text.
    fn call(&self, words: &[&[u8]]) -> Result<String> {
        Ok(RedisClient::connect(&self.kvfleet)?.send(&[redis_command(words)])?.concat())
    }
}

fn run_light(light: LightTenant) -> Result<Sample> {
    let stats = light.run()?;
    ensure!(stats.errors.is_empty(), "failed requests of the light tenant: {:?}", stats.errors);
    Ok(Sample::Light(Box::new(stats)))
}
