//! `kvbench feeds`: measures the overhead of change feeds. It reports the memory of an idle feed, read latency with thousands of idle
//! feeds, and write throughput and lag with a hundred active ones.
//!
//! All feeds connect to the leader, which is the busiest member. The feeds and the load generator share the machine with the members.

pub(crate) mod reader;

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use kvfleet_harness::process;
use memchr::memmem::Finder;
use reader::FeedReader;

use super::{
    cluster::Cluster,
    kvfleet::{self, TenantKind},
    launcher::Launcher,
    request::Operation,
    response,
    workload::{self, Workload},
};

/// Idle feeds per tenant. One tenant may use at most half of a member's connections.
const FEEDS_PER_TENANT: usize = 500;
/// Number of writing connections.
const WRITERS: u64 = 64;
/// Interval between probes: writes whose value is their send time.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// Occurs once in the change of a probe. Its send time follows.
const PROBE_VALUE: &str = "\"value\":\"@";
/// Time for the feeds to receive the remaining changes after the last write.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Memory of idle feeds, and their effect on gets.
    Idle,
    /// Lag of feeds that follow writes, and their effect on the writes.
    Following,
}

#[derive(Clone, Debug, clap::Args)]
pub struct FeedOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Idle, Part::Following])]
    pub parts: Vec<Part>,
    /// Number of idle feeds.
    #[arg(long, default_value_t = 5_000)]
    pub idle: usize,
    /// Number of feeds that follow the writes.
    #[arg(long, default_value_t = 100)]
    pub following: usize,
    /// Target rate in writes per second.
    #[arg(long, default_value_t = 5_000)]
    pub writes: u64,
    /// Duration of each measurement in seconds.
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// Number of reading connections.
    #[arg(long, default_value_t = 64)]
    pub connections: usize,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000)]
    pub keys: usize,
    /// Number of members.
    #[arg(long, default_value_t = 3)]
    pub members: usize,
}

/// Runs the parts on one cluster, and returns the report.
pub fn run(launcher: &Launcher, options: &FeedOptions) -> Result<String> {
    let tenants = options.idle.div_ceil(FEEDS_PER_TENANT);
    let names = (0..tenants).map(|number| format!("follower-{number}"));
    let yaml = names
        .clone()
        .map(|name| format!("- {{name: {name}, limits: {{maxFeeds: 1000}}}}\n"));
    let (mut cluster, group) = launcher.start_kvfleet(options.members, TenantKind::Store, &yaml.collect::<String>())?;
    let tokens = names.map(|name| kvfleet::wait_for_limit(&mut cluster, &group, &name, "\"maxFeeds\":1000").map(|token| (name, token)));
    let tokens = tokens.collect::<Result<Vec<_>>>()?;
    workload::fill(&mut cluster, options.keys)?;
    let reports = options.parts.iter().map(|part| {
        cluster.wait_idle()?;
        cluster.refresh_leader()?;
        match part {
            Part::Idle => measure_idle(&mut cluster, &tokens, options),
            Part::Following => measure_following(&cluster, options),
        }
    });
    Ok(reports.collect::<Result<Vec<_>>>()?.join("\n"))
}

fn measure_idle(cluster: &mut Cluster, tokens: &[(String, String)], options: &FeedOptions) -> Result<String> {
    let gets = Workload {
        operation: Operation::Gets,
        connections: options.connections,
        threads: 2,
        keys: options.keys,
        warm_up: Duration::from_secs(1),
        duration: Duration::from_secs(options.seconds),
    };
    let baseline = workload::measure(cluster, &gets)?.p99_ms;
    let before = leader_rss(cluster)?;
    let idle = (0..options.idle).map(|number| {
        let (name, token) = tokens.get(number / FEEDS_PER_TENANT).context("a tenant for each idle feed")?;
        reader::open(cluster.address, name, token)
            .with_context(|| format!("idle feed {number}; `ulimit -n` must exceed the number of feeds"))
    });
    let idle = idle.collect::<Result<Vec<_>>>()?;
    let idle_bytes = leader_rss(cluster)?.saturating_sub(before) / (options.idle as u64).max(1);
    let with_feeds = workload::measure(cluster, &gets)?.p99_ms;
    Ok(format!(
        "an idle feed uses {:.1} KB of the leader's memory\n\
         p99 of gets: {baseline:.2} ms without feeds, {with_feeds:.2} ms with {} idle feeds ({:+.0}%)",
        idle_bytes as f64 / 1e3,
        idle.len(),
        (with_feeds / baseline - 1.0) * 100.0
    ))
}

fn measure_following(cluster: &Cluster, options: &FeedOptions) -> Result<String> {
    let origin = Instant::now();
    let (base_rate, _) = write_load(cluster, options, origin)?;
    let mut reader = FeedReader::open(cluster.address, "acme", &cluster.token, options.following)?;
    let cpu = || -> Result<(f64, f64)> { Ok((cluster.usage()?.iter().map(|usage| usage.cpu).sum(), process::own_usage()?.cpu)) };
    let started = Instant::now();
    let before = cpu()?;
    let probes_sent = OnceLock::new();
    let (written, max_lag) = thread::scope(|scope| {
        let follower = scope.spawn(|| follow(&mut reader, options.following, origin, &probes_sent));
        let written = write_load(cluster, options, origin);
        probes_sent.get_or_init(|| written.as_ref().map_or(0, |(_, probes)| *probes));
        (written, follower.join().map_err(|_| anyhow!("the feed reader panicked")))
    });
    let (rate, probes) = written?;
    let max_lag = max_lag??;
    let seconds = started.elapsed().as_secs_f64();
    let after = cpu()?;
    Ok(format!(
        "writes: {base_rate:.0}/s without feeds, {rate:.0}/s with {} active feeds ({:.0}%)\n\
         the slowest feed lagged by {} ms; every feed received all {probes} probes\n\
         {:.0} events/s; CPUs in use: {:.2} by the members, {:.2} by the writers and the feed reader",
        options.following,
        rate / base_rate * 100.0,
        max_lag.as_millis(),
        reader.events() as f64 / seconds,
        (after.0 - before.0) / seconds,
        (after.1 - before.1) / seconds
    ))
}

fn leader_rss(cluster: &Cluster) -> Result<u64> {
    Ok(cluster.usage()?.get(cluster.leader).context("the leader")?.resident)
}

fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    Ok(stream)
}

/// Reads until `probes_sent` is set and every feed has received that many probes. Returns the maximum lag of a probe.
fn follow(reader: &mut FeedReader, feeds: usize, origin: Instant, probes_sent: &OnceLock<u64>) -> Result<Duration> {
    let finder = Finder::new(PROBE_VALUE);
    let mut max_lag = Duration::ZERO;
    let mut received = vec![0_u64; feeds];
    let mut writes_ended = None;
    loop {
        reader.poll(|feed, lines| {
            for sent in send_times(&finder, lines) {
                max_lag = max_lag.max(origin.elapsed().saturating_sub(sent));
                if let Some(count) = received.get_mut(feed) {
                    *count += 1;
                }
            }
        })?;
        let Some(sent) = probes_sent.get() else { continue };
        let Some(count) = received.iter().find(|count| *count < sent) else {
            return Ok(max_lag);
        };
        ensure!(
            writes_ended.get_or_insert_with(Instant::now).elapsed() < CATCH_UP_TIMEOUT,
            "a feed has received only {count} of {sent} probes {CATCH_UP_TIMEOUT:?} after the last write"
        );
    }
}

/// Returns the send times of the probes in `lines`.
fn send_times<'a>(finder: &'a Finder<'_>, lines: &'a [u8]) -> impl Iterator<Item = Duration> + 'a {
    finder.find_iter(lines).filter_map(move |position| {
        let digits = lines.get(position + PROBE_VALUE.len()..)?.split(|byte| *byte == b'"').next()?;
        str::from_utf8(digits).ok()?.parse().ok().map(Duration::from_micros)
    })
}

/// Writes at the target rate. Returns the achieved writes per second and the number of probes sent.
fn write_load(cluster: &Cluster, options: &FeedOptions, origin: Instant) -> Result<(f64, u64)> {
    // Build the templates and connect before the measurement starts, because both are slow.
    let clients = (0..WRITERS).map(|_| Ok((connect(cluster.address)?, cluster.template(Operation::Puts, options.keys))));
    let clients = clients.collect::<Result<Vec<_>>>()?;
    let duration = Duration::from_secs(options.seconds);
    let deadline = Instant::now() + duration;
    let interval = Duration::from_secs_f64(WRITERS as f64 / options.writes.max(1) as f64);
    let written = Arc::new(AtomicU64::new(0));
    let mut writers: Vec<JoinHandle<Result<()>>> = Vec::new();
    for (mut stream, mut template) in clients {
        let keys = options.keys;
        let written = Arc::clone(&written);
        writers.push(thread::spawn(move || {
            let mut rng = fastrand::Rng::new();
            let mut next = Instant::now() + interval.mul_f64(rng.f64());
            while next.max(Instant::now()) < deadline {
                thread::sleep(next.saturating_duration_since(Instant::now()));
                next += interval;
                round_trip(&mut stream, template.fill(rng.usize(..keys), &mut rng))?;
                if Instant::now() < deadline {
                    written.fetch_add(1, Ordering::Relaxed);
                }
            }
            Ok(())
        }));
    }
    let mut stream = connect(cluster.address)?;
    let mut probes_sent = 0;
    while Instant::now() < deadline {
        send_probe(&mut stream, &cluster.token, origin)?;
        probes_sent += 1;
        thread::sleep(PROBE_INTERVAL);
    }
    for writer in writers {
        join(writer)??;
    }
    Ok((written.load(Ordering::Relaxed) as f64 / duration.as_secs_f64(), probes_sent))
}

/// Writes a record whose value is `@` and its send time, in microseconds since `origin`.
fn send_probe(stream: &mut TcpStream, token: &str, origin: Instant) -> Result<()> {
    let value = format!("@{}", origin.elapsed().as_micros());
    let request = format!(
        "PUT /api/v1/tenants/acme/keys/probe HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\nContent-Type: text/plain\r\n\
         Content-Length: {}\r\n\r\n{value}",
        value.len()
    );
    round_trip(stream, request.as_bytes())
}

/// Sends one request and waits for a successful response.
fn round_trip(stream: &mut TcpStream, request: &[u8]) -> Result<()> {
    stream.write_all(request)?;
    let mut received = Vec::new();
    let mut chunk = [0; 4 << 10];
    loop {
        let read = stream.read(&mut chunk)?;
        ensure!(read > 0, "a writer's connection was closed");
        received.extend_from_slice(chunk.get(..read).unwrap_or_default());
        if let Some(parsed) = response::parse(&received)? {
            ensure!(
                (200..300).contains(&parsed.status),
                "a write was rejected: {}",
                String::from_utf8_lossy(&received)
            );
            return Ok(());
        }
    }
}

fn join<T>(thread: JoinHandle<T>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a load thread panicked"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_carries_its_send_time() {
        let lines = br#"{"type":"put","key":"k1","revision":6,"item":{"key":"k1","kind":"bytes","value_base64":"MTIz"}}
{"type":"put","key":"probe","revision":7,"item":{"key":"probe","kind":"string","value":"@1500","revision":7}}
"#;
        let times: Vec<_> = send_times(&Finder::new(PROBE_VALUE), lines).collect();
        assert_eq!(times, [Duration::from_micros(1_500)]);
    }
}
