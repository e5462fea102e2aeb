//! Closed-loop load generator: each client sends a request, waits for the response and sends the next.
//!
//! It shares the CPUs with the system under test, so it does little work. Requests are patched in place ([`super::request`]), responses are
//! only minimally parsed ([`super::response`]), and each thread drives its own clients. Failed requests are counted by kind and
//! excluded from the rate.

mod client;
mod grpc;
mod outcome;
mod pacer;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Barrier},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use rustls::ClientConfig;

pub(crate) use self::{client::Client, outcome::Outcome};
use self::{client::RECONNECT_DELAY, pacer::Pacer};
use super::{histogram::Latencies, request::Template};

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Duration and key selection of a load.
#[derive(Clone, Copy, Debug)]
pub enum LoadMode {
    /// Random keys for a fixed time.
    Timed {
        /// Initial period whose responses are not measured.
        warm_up: Duration,
        /// Measured period.
        duration: Duration,
    },
    /// Each key once.
    EachKey,
}

/// Target and parameters of a load.
#[derive(Clone)]
pub struct Load {
    pub address: SocketAddr,
    pub template: Template,
    /// Number of clients, each with one request in flight. Each has its own connection, but the gRPC clients of a thread share one
    /// per address.
    pub connections: usize,
    pub threads: usize,
    pub mode: LoadMode,
}

/// The way in which the connections of a load connect and authenticate. By default they use plain HTTP and the load's template.
#[derive(Clone, Default)]
pub struct Callers {
    pub tls: Option<Arc<ClientConfig>>,
    /// Replaces the load's template, by connection.
    pub templates: Arc<[Template]>,
    /// Replaces the load's address. The clients take these in turn.
    pub addresses: Arc<[SocketAddr]>,
    /// Requests per second of all clients together, which pause at random to reach it. By default, they do not pause.
    pub rate: Option<f64>,
}

#[derive(Clone, Default)]
pub struct LoadStats {
    /// Successful responses in the measured period.
    pub measured: u64,
    /// All successful responses, including those of the warm-up.
    pub total: u64,
    /// Latencies of successful responses.
    pub latencies: Latencies,
    /// Failures by kind: an HTTP or gRPC status, a Redis error code, `unreplicated`, `short`, `unreadable` or `broken`.
    pub errors: BTreeMap<String, u64>,
}

impl LoadStats {
    pub fn merge(&mut self, other: &LoadStats) {
        self.measured += other.measured;
        self.total += other.total;
        self.latencies.merge(&other.latencies);
        for (kind, count) in &other.errors {
            *self.errors.entry(kind.clone()).or_default() += count;
        }
    }

    fn record_error(&mut self, kind: impl Into<String>) {
        *self.errors.entry(kind.into()).or_default() += 1;
    }
}

/// Runs the load. Calls `sample` at the start and at the end of the measured period, and returns both samples.
pub fn run<T>(load: &Load, sample: impl FnMut() -> Result<T>) -> Result<(LoadStats, T, T)> {
    run_as(load, &Callers::default(), sample)
}

/// Runs the load with these callers. Fails if any request fails.
pub fn run_checked(load: &Load, callers: &Callers) -> Result<LoadStats> {
    let (stats, ..) = run_as(load, callers, || Ok(()))?;
    ensure!(stats.errors.is_empty(), "requests to {} failed: {:?}", load.address, stats.errors);
    Ok(stats)
}

/// Like [`run`], with these callers.
pub fn run_as<T>(load: &Load, callers: &Callers, mut sample: impl FnMut() -> Result<T>) -> Result<(LoadStats, T, T)> {
    let threads = load.threads.clamp(1, load.connections.max(1));
    let ready = Arc::new(Barrier::new(threads + 1));
    let mut workers = Vec::new();
    for thread in 0..threads {
        let ids: Vec<usize> = (thread..load.connections).step_by(threads).collect();
        let load = load.clone();
        let callers = callers.clone();
        let ready = Arc::clone(&ready);
        workers.push(thread::spawn(move || drive(&ids, &load, &callers, &ready)));
    }
    ready.wait();
    let (before, after) = match load.mode {
        LoadMode::Timed { warm_up, duration } => {
            thread::sleep(warm_up);
            let before = sample()?;
            thread::sleep(duration);
            (before, Some(sample()?))
        }
        // The measured period ends with the last response.
        LoadMode::EachKey => (sample()?, None),
    };
    let mut stats = LoadStats::default();
    for worker in workers {
        stats.merge(&worker.join().map_err(|_| anyhow!("a load thread panicked"))??);
    }
    let after = after.map_or_else(sample, Ok)?;
    Ok((stats, before, after))
}

/// Sends the template's request for the first key on a new connection, and returns whether it succeeded.
pub fn probe(address: SocketAddr, mut template: Template) -> bool {
    let exchange = async {
        let mut client = Client::connect(address, None, &template).await.ok()?;
        Some(client.exchange(template.fill(0, &mut fastrand::Rng::new())).await)
    };
    let outcome = runtime().map(|runtime| runtime.block_on(async { tokio::time::timeout(PROBE_TIMEOUT, exchange).await }));
    matches!(outcome, Ok(Ok(Some(Outcome::Success(_)))))
}

pub(crate) fn runtime() -> Result<tokio::runtime::Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot create a runtime for the load")
}

/// Drives the clients of one thread concurrently.
fn drive(ids: &[usize], load: &Load, callers: &Callers, ready: &Barrier) -> Result<LoadStats> {
    let runtime = runtime()?;
    let opened: Result<Vec<_>> = runtime.block_on(async {
        let mut clients: Vec<(Client, Load)> = Vec::new();
        for id in ids {
            let template = callers.templates.get(*id).unwrap_or(&load.template).clone();
            let address = *callers.addresses.iter().cycle().nth(*id).unwrap_or(&load.address);
            let neighbour = clients.iter().find(|(_, other)| other.address == address);
            let client = match neighbour.and_then(|(client, _)| client.share()) {
                Some(client) => client,
                None => Client::connect(address, callers.tls.clone(), &template).await?,
            };
            clients.push((
                client,
                Load {
                    address,
                    template,
                    ..load.clone()
                },
            ));
        }
        Ok(clients)
    });
    // Reach the barrier even if connecting failed, or the other threads would wait forever.
    ready.wait();
    let started = Instant::now();
    let mut stats = LoadStats::default();
    runtime.block_on(async {
        let mut tasks = Vec::new();
        for (id, (client, load)) in ids.iter().zip(opened?) {
            let client_loop = ClientLoop {
                client,
                load,
                callers: callers.clone(),
                rng: fastrand::Rng::new(),
                stats: LoadStats::default(),
            };
            tasks.push(tokio::spawn(client_loop.run(*id, started)));
        }
        for task in tasks {
            stats.merge(&task.await??);
        }
        Ok(stats)
    })
}

struct ClientLoop {
    client: Client,
    load: Load,
    callers: Callers,
    rng: fastrand::Rng,
    stats: LoadStats,
}

impl ClientLoop {
    async fn run(mut self, first: usize, started: Instant) -> Result<LoadStats> {
        let (from, to) = match self.load.mode {
            LoadMode::Timed { warm_up, duration } => (started + warm_up, Some(started + warm_up + duration)),
            LoadMode::EachKey => (started, None),
        };
        let own_rate = self.callers.rate.map(|rate| rate / self.load.connections as f64);
        let mut pacer = own_rate.map(Pacer::new).transpose()?;
        let mut next = first;
        let mut sent_at = Instant::now();
        loop {
            if let Some(pacer) = &mut pacer {
                sent_at = pacer.wait(&mut self.rng, to).await?;
            }

            let key = match to {
                Some(to) if sent_at >= to => break,
                Some(_) => self.rng.usize(..self.load.template.keys()),
                None if next >= self.load.template.keys() => break,
                None => next,
            };
            next += self.load.connections;
            let outcome = self.client.exchange(self.load.template.fill(key, &mut self.rng)).await;
            let now = Instant::now();
            let in_window = now >= from && to.is_none_or(|to| now <= to);
            match outcome {
                Outcome::Success(body) if body < self.load.template.min_body_len => self.stats.record_error("short"),
                Outcome::Success(_) => {
                    self.stats.measured += u64::from(in_window);
                    self.stats.total += 1;
                    if now >= from {
                        self.stats.latencies.record(now - sent_at);
                    }
                }
                Outcome::Rejected(kind) => self.stats.record_error(kind),
                Outcome::Broken => self.reconnect("broken").await?,
                Outcome::Unreadable => self.reconnect("unreadable").await?,
            }
            sent_at = now;
        }
        Ok(self.stats)
    }

    /// Counts a failure of this kind, and replaces the connection.
    async fn reconnect(&mut self, kind: &'static str) -> Result<()> {
        self.stats.record_error(kind);
        tokio::time::sleep(RECONNECT_DELAY).await;
        self.client = Client::connect(self.load.address, self.callers.tls.clone(), &self.load.template).await?;
        Ok(())
    }
}
