//! A tenant that sends ten times its rate through every member of a real group gets its rate, and another one is served as before.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

use crate::{cluster::Cluster, http::Tenant, member::eventually, time_limit};

/// What `examples/standalone/tenants.yaml` gives the tenant `small`, and twice as much at once.
const RATE: u64 = 5;
const THREADS: u64 = 6;
/// How long the tenant sends at one pace before it changes to the other.
const TURN: Duration = Duration::from_secs(2);
const TURNS: usize = 4;

/// What the requests of one tenant take over all members, until this moment.
fn times(cluster: &Cluster, until: Instant, took: &mut Vec<Duration>) {
    while Instant::now() < until {
        for member in 0..3 {
            let begun = Instant::now();
            let method = if took.len().is_multiple_of(2) { "PUT" } else { "GET" };
            let answer = cluster.call(member, method, "other", "").expect("an answer");
            assert!(answer.status < 300, "{answer:?}");
            took.push(begun.elapsed());
        }
    }
}

fn median(mut took: Vec<Duration>) -> Duration {
    took.sort_unstable();
    took[took.len() / 2]
}

/// covers row 23
#[test]
fn a_tenant_above_its_rate_gets_its_rate_and_another_is_served() {
    let cluster = Cluster::start();
    let greedy = Tenant::of(cluster.home(), "small");
    eventually("a rate that counts on every member", || {
        let limits = |member| greedy.ask(cluster.port(member, 0), "GET", "usage?consistency=any", &[], b"").ok();
        let counts = |member| limits(member).is_some_and(|answer| answer.text().contains("\"requestsPerSecond\":5,"));
        (0..3).all(counts).then_some(())
    });
    cluster.call(0, "PUT", "other", "").expect("an answer");

    let (served, refused) = (AtomicU64::new(0), AtomicU64::new(0));
    let send = |thread: u64, until: Instant, pace: u64| {
        let (member, method) = (thread as usize % 3, if thread < 3 { "GET" } else { "PUT" });
        while Instant::now() < until {
            let answer = greedy.ask(cluster.port(member, 0), method, "keys/k", &[], b"").expect("an answer");
            match answer.status {
                429 => {
                    assert_eq!(answer.header("retry-after"), Some("1"), "{answer:?}");
                    refused.fetch_add(1, Relaxed)
                }
                200 | 201 | 204 | 404 => served.fetch_add(1, Relaxed),
                _ => panic!("{answer:?}"),
            };
            sleep(Duration::from_millis(1_000 * THREADS / pace));
        }
    };
    // In turns, so that whatever else the machine does meets both.
    let (mut calm, mut greed) = (Vec::new(), Vec::new());
    let begun = Instant::now();
    for _ in 0..TURNS {
        for (pace, took) in [(RATE, &mut calm), (10 * RATE, &mut greed)] {
            let until = Instant::now() + TURN;
            scope(|scope| {
                for thread in 0..THREADS {
                    let send = &send;
                    scope.spawn(move || send(thread, until, pace));
                }
                times(&cluster, until, took);
            });
        }
    }
    let most = 2 * RATE + RATE * (begun.elapsed().as_secs() + 1);
    let (served, refused) = (served.into_inner(), refused.into_inner());
    let (calm, greed) = (median(calm), median(greed));
    println!("{served} served of at most {most}, {refused} refused; the other tenant's baseline median: {calm:?}");
    assert!(refused > 0 && served <= most, "{served} of {most}, {refused} refused");
    // A queue behind the greedy one would cost seconds; the rest is the machine's.
    let limit = 3 * calm + Duration::from_millis(50);
    time_limit::check("the other tenant's median at ten times the rate", greed, limit);
}
