//! Closed-loop load generator: each connection sends a request, waits for the response and sends the next.
//!
//! It shares the CPUs with the system under test, so it does little work. Requests are patched in place ([`super::request`]), responses are
//! only minimally parsed ([`super::response`]), and each thread drives its own connections. Failed requests are counted by kind and
//! excluded from the rate.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Barrier},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use rustls::ClientConfig;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use super::{histogram::Latencies, request::Template, response};

/// Larger than any response with a 256-byte value, so that one read is enough.
const BUFFER_BYTES: usize = 16 << 10;
/// Prevents a busy loop when connections are refused.
const RECONNECT_DELAY: Duration = Duration::from_millis(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// Number of connections, each with one request in flight.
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
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Clone, Default)]
pub struct LoadStats {
    /// Successful responses in the measured period.
    pub measured: u64,
    /// All successful responses, including those of the warm-up.
    pub total: u64,
    /// Latencies of successful responses.
    pub latencies: Latencies,
    /// Failures by kind: an HTTP status, `short`, `unreadable` or `broken`.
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

/// Like [`run`], with these callers.
pub fn run_as<T>(load: &Load, callers: &Callers, mut sample: impl FnMut() -> Result<T>) -> Result<(LoadStats, T, T)> {
    let threads = load.threads.clamp(1, load.connections.max(1));
    let ready = Arc::new(Barrier::new(threads + 1));
    let mut workers = Vec::new();
    for thread in 0..threads {
        let ids: Vec<usize> = (thread..load.connections).step_by(threads).collect();
        let (load, callers, ready) = (load.clone(), callers.clone(), Arc::clone(&ready));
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

/// Drives the connections of one thread concurrently.
fn drive(ids: &[usize], load: &Load, callers: &Callers, ready: &Barrier) -> Result<LoadStats> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot create a runtime for the load")?;
    let opened: Result<Vec<_>> = runtime.block_on(async {
        let mut streams = Vec::new();
        for id in ids {
            let template = callers.templates.get(*id).unwrap_or(&load.template).clone();
            streams.push((connect(load.address, callers).await?, Load { template, ..load.clone() }));
        }
        Ok(streams)
    });
    // Reach the barrier even if connecting failed, or the other threads would wait forever.
    ready.wait();
    let started = Instant::now();
    let mut stats = LoadStats::default();
    runtime.block_on(async {
        let mut tasks = Vec::new();
        for (id, (stream, load)) in ids.iter().zip(opened?) {
            let connection = Connection {
                stream,
                load,
                callers: callers.clone(),
                rng: fastrand::Rng::new(),
                stats: LoadStats::default(),
                buffer: vec![0; BUFFER_BYTES],
                filled: 0,
            };
            tasks.push(tokio::spawn(connection.run(*id, started)));
        }
        for task in tasks {
            stats.merge(&task.await??);
        }
        Ok(stats)
    })
}

async fn connect(address: SocketAddr, callers: &Callers) -> Result<Box<dyn Stream>> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    loop {
        match TcpStream::connect(address).await {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                let Some(tls) = callers.tls.clone() else {
                    return Ok(Box::new(stream));
                };
                return Ok(Box::new(TlsConnector::from(tls).connect(address.ip().into(), stream).await?));
            }
            Err(_) if Instant::now() < deadline => tokio::time::sleep(RECONNECT_DELAY).await,
            Err(error) => return Err(error).with_context(|| format!("cannot connect to {address}")),
        }
    }
}

struct Connection {
    stream: Box<dyn Stream>,
    load: Load,
    callers: Callers,
    rng: fastrand::Rng,
    stats: LoadStats,
    buffer: Vec<u8>,
    filled: usize,
}

impl Connection {
    async fn run(mut self, first: usize, started: Instant) -> Result<LoadStats> {
        let (from, to) = match self.load.mode {
            LoadMode::Timed { warm_up, duration } => (started + warm_up, Some(started + warm_up + duration)),
            LoadMode::EachKey => (started, None),
        };
        let mut next = first;
        let mut sent_at = Instant::now();
        loop {
            let key = match to {
                Some(to) if sent_at >= to => break,
                Some(_) => self.rng.usize(..self.load.template.keys()),
                None if next >= self.load.template.keys() => break,
                None => next,
            };
            next += self.load.connections;
            let outcome = self.exchange(key).await;
            let now = Instant::now();
            let in_window = now >= from && to.is_none_or(|to| now <= to);
            match outcome {
                Ok(parsed) if !(200..300).contains(&parsed.status) => self.stats.record_error(parsed.status.to_string()),
                Ok(parsed) if parsed.body < self.load.template.min_body_len => self.stats.record_error("short"),
                Ok(_) => {
                    self.stats.measured += u64::from(in_window);
                    self.stats.total += 1;
                    if now >= from {
                        self.stats.latencies.record(now - sent_at);
                    }
                }
                Err(kind) => {
                    self.stats.record_error(kind);
                    self.filled = 0;
                    tokio::time::sleep(RECONNECT_DELAY).await;
                    self.stream = connect(self.load.address, &self.callers).await?;
                }
            }
            sent_at = now;
        }
        Ok(self.stats)
    }

    /// Sends one request and reads its response. The error is the kind of failure.
    async fn exchange(&mut self, key: usize) -> Result<response::ParsedResponse, &'static str> {
        let request = self.load.template.fill(key, &mut self.rng);
        self.stream.write_all(request).await.map_err(|_| "broken")?;
        loop {
            let filled = self.buffer.get(..self.filled).unwrap_or_default();
            if let Some(parsed) = response::parse(filled).map_err(|_| "unreadable")? {
                // Only one request is in flight, so no bytes may follow the response.
                if self.filled != parsed.length {
                    return Err("unreadable");
                }
                self.filled = 0;
                return Ok(parsed);
            }
            let free_space = self
                .buffer
                .get_mut(self.filled..)
                .filter(|free_space| !free_space.is_empty())
                .ok_or("unreadable")?;
            match self.stream.read(free_space).await {
                Ok(0) | Err(_) => return Err("broken"),
                Ok(read) => self.filled += read,
            }
        }
    }
}
