//! Tests a member whose tenant threads are all busy.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::{Duration, Instant},
};

use crate::{
    harness::{Cluster, Port},
    http::get,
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
            while !stop.load(Ordering::Relaxed) && sending.write_all(&requests).is_ok() {}
            let _ = sending.shutdown(Shutdown::Both);
        });
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = stream.read(&mut buffer) {
            received.fetch_add(length as u64, Ordering::Relaxed);
            if stop.load(Ordering::Relaxed) {
                let _ = stream.shutdown(Shutdown::Both);
            }
        }
    });
}

#[test]
fn saturated_data_port_affects_neither_leadership_nor_health_port() {
    let cluster = Cluster::start();
    let is_stable = (0..ATTEMPTS).any(|_| {
        let (leader, before) = (cluster.leader(), terms(&cluster));
        let slowest = saturate(&cluster, leader);
        time_limit::check("slowest /livez beside a saturated data port", slowest, Duration::from_secs(2));
        terms(&cluster) == before && cluster.leader() == leader
    });
    assert!(is_stable, "an election was held in each of {ATTEMPTS} attempts");
}

/// Saturates the leader's data port, and returns the highest latency of its health port.
fn saturate(cluster: &Cluster, leader: usize) -> Duration {
    let (stop, received) = (AtomicBool::new(false), AtomicU64::new(0));
    let slowest = std::thread::scope(|scope| {
        let load = kvfleet_local_cluster::wait::SetOnDrop(&stop);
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
