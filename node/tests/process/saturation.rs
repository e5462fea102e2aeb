//! Tests members under more load than they serve: all tenant threads are busy, or one tenant sends ten times its rate limit.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

use crate::{
    harness::{Cluster, Port},
    http::{Tenant, get},
    member::eventually,
    time_limit,
};

/// Each connection continuously requests a page that needs no token.
const CONNECTIONS: usize = 400;
const REQUEST: &[u8] = b"GET /api/v1/docs/errors/internal HTTP/1.1\r\nhost: test\r\n\r\n";
const PIPELINE_DEPTH: usize = 500;
/// Spans several election timeouts. A leader without dedicated Raft threads is deposed within three seconds.
const LOAD_DURATION: Duration = Duration::from_secs(6);
/// On a busy machine a member may miss heartbeats regardless, so one successful attempt is enough.
const ATTEMPTS: usize = 3;

fn terms(cluster: &Cluster) -> [u64; 3] {
    [0, 1, 2].map(|index| cluster.metrics(index).metric("kvfleet_raft_term"))
}

/// Pipelines requests and reads the responses until `stop` is set.
fn send_load(mut stream: TcpStream, stop: &AtomicBool, received: &AtomicU64) {
    // Lower the priority of this thread and the one that it spawns, so that the load generator does not starve the members.
    rustix::process::nice(10).expect("a lower priority");
    let mut sending = stream.try_clone().expect("another handle");
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let requests = REQUEST.repeat(PIPELINE_DEPTH);
            while !stop.load(Relaxed) && sending.write_all(&requests).is_ok() {}
            let _ = sending.shutdown(Shutdown::Both);
        });
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = stream.read(&mut buffer) {
            received.fetch_add(length as u64, Relaxed);
            if stop.load(Relaxed) {
                let _ = stream.shutdown(Shutdown::Both);
            }
        }
    });
}

#[test]
fn saturated_data_port_affects_neither_leadership_nor_health_port() {
    let cluster = Cluster::start();
    let is_stable = (0..ATTEMPTS).any(|_| {
        let leader = cluster.leader();
        let before = terms(&cluster);
        let slowest = saturate(&cluster, leader);
        time_limit::check("slowest /livez beside a saturated data port", slowest, Duration::from_secs(2));
        terms(&cluster) == before && cluster.leader() == leader
    });
    assert!(is_stable, "an election was held in each of {ATTEMPTS} attempts");
}

/// Saturates the leader's data port, and returns the highest latency of its health port.
fn saturate(cluster: &Cluster, leader: usize) -> Duration {
    let stop = AtomicBool::new(false);
    let received = AtomicU64::new(0);
    let slowest = std::thread::scope(|scope| {
        let load = kvfleet_harness::wait::SetOnDrop(&stop);
        for _ in 0..CONNECTIONS {
            let stream = TcpStream::connect(cluster.address(leader, Port::Data)).expect("a connection");
            scope.spawn(|| send_load(stream, &stop, &received));
        }
        let started = Instant::now();
        let mut slowest = Duration::ZERO;
        while started.elapsed() < LOAD_DURATION {
            let sent_at = Instant::now();
            let health = get(cluster.address(leader, Port::Health), "/livez");
            assert_eq!(health.status, 200, "{health:?}");
            slowest = slowest.max(sent_at.elapsed());
        }
        drop(load);
        slowest
    });
    let received = received.into_inner();
    assert!(received > 1 << 20, "too little load: received {received} bytes");
    slowest
}

/// Requests per second of the tenant `small` in `examples/standalone/tenants.yaml`. Its burst is twice that.
const RATE: u64 = 5;
const THREADS: u64 = 6;
/// Time spent at one request rate before switching to the other.
const PHASE_DURATION: Duration = Duration::from_secs(2);
const ROUNDS: usize = 4;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Records the latency of the other tenant's requests through all members, until `until`.
fn measure_latency(cluster: &Cluster, until: Instant, latencies: &mut Vec<Duration>) {
    while Instant::now() < until {
        for member in 0..3 {
            let started = Instant::now();
            let method = if latencies.len().is_multiple_of(2) { "PUT" } else { "GET" };
            let response = cluster.request(member, method, "other", "");
            assert!(response.status < 300, "{response:?}");
            latencies.push(started.elapsed());
        }
        sleep(SAMPLE_INTERVAL);
    }
}

fn median(mut latencies: Vec<Duration>) -> Duration {
    latencies.sort_unstable();
    latencies[latencies.len() / 2]
}

#[test]
fn tenant_is_throttled_without_slowing_another() {
    let cluster = Cluster::stable();
    let greedy = Tenant::load(&cluster.group, "small");
    eventually("the rate limit on every member", || {
        let limits = |member| {
            greedy
                .request(cluster.address(member, Port::Data), "GET", "usage?consistency=any", &[], b"")
                .ok()
        };
        let has_limit = |member| limits(member).is_some_and(|response| response.text().contains("\"requestsPerSecond\":5,"));
        (0..3).all(has_limit).then_some(())
    });
    cluster.request(0, "PUT", "other", "");

    let served = AtomicU64::new(0);
    let refused = AtomicU64::new(0);
    let send = |thread: u64, until: Instant, rate: u64| {
        let member = thread as usize % 3;
        let method = if thread < 3 { "GET" } else { "PUT" };
        while Instant::now() < until {
            let response = greedy
                .request(cluster.address(member, Port::Data), method, "keys/k", &[], b"")
                .expect("a response");
            match response.status {
                429 => {
                    assert_eq!(response.header("retry-after"), Some("1"), "{response:?}");
                    refused.fetch_add(1, Relaxed)
                }
                200 | 201 | 204 | 404 => served.fetch_add(1, Relaxed),
                // The machine has stalled.
                504 => continue,
                _ => panic!("{response:?}"),
            };
            sleep(Duration::from_millis(1_000 * THREADS / rate));
        }
    };
    // Alternate between the rates, so that other load on the machine affects both.
    let mut baseline = Vec::new();
    let mut loaded = Vec::new();
    let started = Instant::now();
    for _ in 0..ROUNDS {
        for (rate, latencies) in [(RATE, &mut baseline), (10 * RATE, &mut loaded)] {
            let until = Instant::now() + PHASE_DURATION;
            scope(|scope| {
                for thread in 0..THREADS {
                    let send = &send;
                    scope.spawn(move || send(thread, until, rate));
                }
                measure_latency(&cluster, until, latencies);
            });
        }
    }
    let max_served = 2 * RATE + RATE * (started.elapsed().as_secs() + 1);
    let served = served.into_inner();
    let refused = refused.into_inner();
    let baseline = median(baseline);
    let loaded = median(loaded);
    println!("{served} served of at most {max_served}, {refused} refused; the other tenant's baseline median: {baseline:?}");
    assert!(refused > 0 && served <= max_served, "{served} of {max_served}, {refused} refused");
    // Queueing behind the throttled tenant would cost seconds. The margin allows for noise.
    let limit = 3 * baseline + Duration::from_millis(50);
    time_limit::check("the other tenant's median at ten times the rate", loaded, limit);
}
