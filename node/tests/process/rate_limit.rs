//! Tests that a tenant that sends ten times its rate limit through all members is held to the limit, and does not slow down another tenant.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

use crate::{
    harness::{Cluster, Port},
    http::Tenant,
    member::eventually,
    time_limit,
};

/// Requests per second of the tenant `small` in `examples/standalone/tenants.yaml`. Its burst is twice that.
const RATE: u64 = 5;
const THREADS: u64 = 6;
/// Time spent at one request rate before switching to the other.
const PHASE_DURATION: Duration = Duration::from_secs(2);
const ROUNDS: usize = 4;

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

    let (served, refused) = (AtomicU64::new(0), AtomicU64::new(0));
    let send = |thread: u64, until: Instant, rate: u64| {
        let (member, method) = (thread as usize % 3, if thread < 3 { "GET" } else { "PUT" });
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
    let (mut baseline, mut loaded) = (Vec::new(), Vec::new());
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
    let (served, refused) = (served.into_inner(), refused.into_inner());
    let (baseline, loaded) = (median(baseline), median(loaded));
    println!("{served} served of at most {max_served}, {refused} refused; the other tenant's baseline median: {baseline:?}");
    assert!(refused > 0 && served <= max_served, "{served} of {max_served}, {refused} refused");
    // Queueing behind the throttled tenant would cost seconds. The margin allows for noise.
    let limit = 3 * baseline + Duration::from_millis(50);
    time_limit::check("the other tenant's median at ten times the rate", loaded, limit);
}
