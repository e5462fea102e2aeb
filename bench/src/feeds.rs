//! `kvbench feeds`: measures the overhead of change feeds. It reports the memory of an idle feed, read latency with thousands of idle
//! feeds, and write throughput with a hundred active ones.
//!
//! All feeds connect to the leader, which is the busiest member. The feeds and the load generator share the machine with the members.

use std::{
    fmt,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};

use super::{
    cluster::Cluster,
    kvfleet::FeedCluster,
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
const PROBE_KEY: &str = "\"key\":\"probe\"";
const VALUE_FIELD: &str = "\"value\":\"";

#[derive(Clone, Debug, clap::Args)]
pub struct FeedOptions {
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

#[derive(Clone, Debug)]
pub struct FeedReport {
    options: FeedOptions,
    /// Memory of the leader per idle feed.
    idle_bytes: u64,
    /// p99 of gets in milliseconds, without and with idle feeds.
    gets_p99_ms: [f64; 2],
    /// Writes per second, without and with active feeds.
    writes: [f64; 2],
    /// Maximum delay between sending a probe and receiving it on a feed.
    max_lag: Duration,
    /// Minimum number of probes that a feed received.
    probes: u64,
}

impl fmt::Display for FeedReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FeedOptions { idle, following, .. } = &self.options;
        let [baseline, with_feeds] = self.gets_p99_ms;
        writeln!(
            formatter,
            "an idle feed uses {:.1} KB of the leader's memory",
            self.idle_bytes as f64 / 1e3
        )?;
        writeln!(
            formatter,
            "p99 of gets: {baseline:.2} ms without feeds, {with_feeds:.2} ms with {idle} idle feeds ({:+.0}%)",
            (with_feeds / baseline - 1.0) * 100.0
        )?;
        let [baseline, with_feeds] = self.writes;
        writeln!(
            formatter,
            "writes: {baseline:.0}/s without feeds, {with_feeds:.0}/s with {following} active feeds ({:.0}%)",
            with_feeds / baseline * 100.0
        )?;
        let (max_lag, probes) = (self.max_lag.as_millis(), self.probes);
        write!(
            formatter,
            "the slowest feed lagged by {max_lag} ms; every feed received at least {probes} probes"
        )
    }
}

/// Runs all measurements on one cluster.
pub fn run(launcher: &Launcher, options: &FeedOptions) -> Result<FeedReport> {
    let tenants = options.idle.div_ceil(FEEDS_PER_TENANT);
    let FeedCluster { mut cluster, tokens } = launcher.start_with_followers(options.members, tenants)?;
    workload::fill(&mut cluster, options.keys)?;
    cluster.wait_idle()?;
    let gets = Workload {
        operation: Operation::Gets,
        connections: options.connections,
        threads: 2,
        keys: options.keys,
        warm_up: Duration::from_secs(1),
        duration: Duration::from_secs(options.seconds),
    };
    let baseline = workload::measure(&mut cluster, &gets)?;
    let before = leader_rss(&cluster)?;
    let idle = (0..options.idle).map(|number| {
        let (name, token) = tokens.get(number / FEEDS_PER_TENANT).context("a tenant for each idle feed")?;
        open_feed(cluster.address, name, token).with_context(|| format!("idle feed {number}; `ulimit -n` must exceed the number of feeds"))
    });
    let idle = idle.collect::<Result<Vec<_>>>()?;
    let idle_bytes = leader_rss(&cluster)?.saturating_sub(before) / (options.idle as u64).max(1);
    let with_feeds = workload::measure(&mut cluster, &gets)?;
    drop(idle);

    let (base_rate, _) = write_load(&cluster, options, Instant::now())?;
    let origin = Instant::now();
    let stop = Arc::new(AtomicBool::new(false));
    let feeds = (0..options.following).map(|_| {
        let feed = open_feed(cluster.address, "acme", &cluster.token)?;
        let stop = Arc::clone(&stop);
        Ok(thread::spawn(move || follow(feed, origin, &stop)))
    });
    let feeds = feeds.collect::<Result<Vec<_>>>()?;
    let (feed_rate, sent) = write_load(&cluster, options, origin)?;
    stop.store(true, Ordering::Relaxed);
    // A final probe wakes the readers, so that they see the stop flag.
    send_probe(&mut connect(cluster.address)?, &cluster.token, origin)?;
    let (mut max_lag, mut probes) = (Duration::ZERO, sent);
    for feed in feeds {
        let result = join(feed)??;
        max_lag = max_lag.max(result.0);
        probes = probes.min(result.1);
    }
    Ok(FeedReport {
        options: options.clone(),
        idle_bytes,
        gets_p99_ms: [baseline.p99_ms, with_feeds.p99_ms],
        writes: [base_rate, feed_rate],
        max_lag,
        probes,
    })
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

/// Opens a change feed and waits for its first bookmark.
fn open_feed(address: SocketAddr, tenant: &str, token: &str) -> Result<TcpStream> {
    let mut stream = connect(address)?;
    let request = format!(
        "GET /api/v1/tenants/{tenant}/changes HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\nAccept: application/x-ndjson\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;
    let mut received = Vec::new();
    let mut chunk = [0; 4 << 10];
    while !received.windows(8).any(|bytes| bytes == b"bookmark") {
        let read = stream.read(&mut chunk)?;
        ensure!(read > 0, "the feed ended: {}", String::from_utf8_lossy(&received));
        received.extend_from_slice(chunk.get(..read).unwrap_or_default());
        let rejected = received.starts_with(b"HTTP/1.1 ") && !received.starts_with(b"HTTP/1.1 200");
        ensure!(!rejected, "the feed was rejected: {}", String::from_utf8_lossy(&received));
    }
    Ok(stream)
}

/// Reads the feed until `stop` is set. Returns the maximum lag of a probe and the number of probes received.
fn follow(mut feed: TcpStream, origin: Instant, stop: &AtomicBool) -> Result<(Duration, u64)> {
    let (mut max_lag, mut probes) = (Duration::ZERO, 0);
    let mut text = Vec::new();
    let mut chunk = vec![0; 256 << 10];
    loop {
        let read = feed.read(&mut chunk).context("reading an active feed")?;
        ensure!(read > 0, "an active feed ended");
        text.extend_from_slice(chunk.get(..read).unwrap_or_default());
        let complete = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        let lines = String::from_utf8_lossy(text.get(..complete).unwrap_or_default()).into_owned();
        text.drain(..complete);
        for sent in lines.split(PROBE_KEY).skip(1).filter_map(sent_at) {
            max_lag = max_lag.max(origin.elapsed().saturating_sub(sent));
            probes += 1;
            if stop.load(Ordering::Relaxed) {
                return Ok((max_lag, probes));
            }
        }
    }
}

/// Parses a probe's send time from the text after its key. A change contains the key twice; only the second is followed by a value.
fn sent_at(rest: &str) -> Option<Duration> {
    let (_, value) = rest.split_once(VALUE_FIELD)?;
    let digits = value.split('"').next()?;
    digits.parse().ok().map(Duration::from_micros)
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
            while next < deadline {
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
    let (mut stream, mut probes_sent) = (connect(cluster.address)?, 0);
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

/// Writes a record whose value is its send time, in microseconds since `origin`.
fn send_probe(stream: &mut TcpStream, token: &str, origin: Instant) -> Result<()> {
    let value = origin.elapsed().as_micros().to_string();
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
        let line =
            r#"{"type":"put","key":"probe","revision":7,"time":"x","item":{"key":"probe","kind":"string","value":"1500","revision":7}}"#;
        let times: Vec<_> = line.split(PROBE_KEY).skip(1).filter_map(sent_at).collect();
        assert_eq!(times, [Duration::from_micros(1_500)]);
    }
}
