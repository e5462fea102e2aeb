//! Tests read and write consistency on three processes, through every member and while members are down.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use crate::{
    cluster::{Cluster, NAMES},
    http::Response,
    member::eventually,
    time_limit,
};

impl Cluster {
    fn read(&self, index: usize, query: &str) -> Response {
        self.request(index, "GET", &format!("k?{query}"), "").expect("a response")
    }

    fn read_within(&self, index: usize, query: &str, timeout: &str) -> Response {
        self.request_within(index, "GET", &format!("k?{query}"), "", timeout)
    }

    fn put_within(&self, index: usize, key: &str, value: &str, timeout: &str) -> Response {
        self.request_within(index, "PUT", key, value, timeout)
    }

    fn request_within(&self, index: usize, method: &str, key: &str, body: &str, timeout: &str) -> Response {
        let (port, path) = (self.port(index, 0), format!("keys/{key}"));
        let response = self.acme.request(port, method, &path, &[("kv-timeout", timeout)], body.as_bytes());
        response.expect("a response")
    }
}

fn revision(response: &Response) -> u64 {
    response.header("kv-revision").expect("a revision").parse().expect("a number")
}

#[test]
fn write_is_readable_on_every_member() {
    let cluster = Cluster::start();
    for round in 0..30 {
        let via = round % 3;
        let value = format!("{round}");
        let all = cluster.request(via, "PUT", "k?ack=all", &value).expect("a response");
        assert!(all.status < 300, "through {}: {all:?}", NAMES[via]);
        for (index, name) in NAMES.iter().enumerate() {
            let read = cluster.read(index, "consistency=any");
            assert_eq!(read.text(), value, "on {name}: {read:?}");
            assert_eq!(read.header("kv-node"), Some(*name));
            assert!(revision(&read) >= revision(&all));
            assert!(read.header("kv-staleness-ms").is_some(), "{read:?}");
        }
        let value = format!("{round} again");
        let quorum = cluster.request(via, "PUT", "k", &value).expect("a response");
        for (index, name) in NAMES.iter().enumerate() {
            for consistency in ["any", "bounded", "leader", "linearizable"] {
                let query = format!("consistency={consistency}&min_revision={}", revision(&quorum));
                let read = cluster.read(index, &query);
                assert_eq!(read.text(), value, "on {name} with {query}: {read:?}");
            }
        }
    }
    // After a delete with `ack=all` the key is absent everywhere, even if another client deleted it just before.
    for round in 0..10 {
        cluster.request(0, "PUT", "k?ack=all", "v").expect("a response");
        cluster.request(round % 3, "DELETE", "k", "").expect("a response");
        let again = cluster.request((round + 1) % 3, "DELETE", "k?ack=all", "").expect("a response");
        assert_eq!((again.status, again.header("kv-existed")), (204, Some("false")));
        for index in 0..3 {
            assert_eq!(cluster.read(index, "consistency=any").status, 404);
        }
    }
}

#[test]
fn isolated_member_serves_stale_reads_and_reports_staleness() {
    let mut cluster = Cluster::start();
    let put = cluster.request(0, "PUT", "k?ack=all", "v").expect("a response");
    let first = revision(&put);
    let leader = cluster.leader();
    let (stopped, survivor) = ((leader + 1) % 3, (leader + 2) % 3);

    cluster.kill(stopped);
    let started = Instant::now();
    let late = cluster.put_within(survivor, "k?ack=all", "w", "700ms");
    late.assert_refused(504, "deadline-exceeded");
    assert!(started.elapsed() >= Duration::from_millis(700));
    let problem = late.json();
    assert_eq!(problem["outcome"], "unknown");
    assert!(problem["current_revision"].as_u64() > Some(first), "{problem}");
    assert_eq!(cluster.read(survivor, "").text(), "w", "the write took effect");
    let written = format!("consistency=any&min_revision={}", problem["current_revision"]);
    assert_eq!(cluster.read(survivor, &written).text(), "w");

    cluster.kill(leader);
    let isolated_at = Instant::now();
    for consistency in ["linearizable", "leader"] {
        let refused = cluster.read_within(survivor, &format!("consistency={consistency}"), "300ms");
        refused.assert_refused(503, "no-leader");
    }
    let mut refused = 0;
    eventually("an age above the bound", || {
        let since = isolated_at.elapsed();
        let any = cluster.read(survivor, "consistency=any");
        assert_eq!((any.status, any.text().as_str()), (200, "w"));
        let age: u128 = any.header("kv-staleness-ms").expect("an age").parse().expect("a number");
        assert!(age >= since.as_millis(), "it reports {age} ms, but has been isolated for {since:?}");
        let bounded = cluster.read(survivor, "consistency=bounded&max_staleness=1s");
        if bounded.status == 503 {
            assert_eq!(bounded.json()["code"], "too-stale");
            assert_eq!(bounded.header("retry-after"), Some("1"));
            assert_eq!(bounded.header("kv-node"), Some(NAMES[survivor]));
            refused += 1;
        } else {
            assert_eq!(bounded.text(), "w");
            assert!(since < Duration::from_secs(1), "served after {since:?} of isolation");
        }
        (refused > 3).then_some(())
    });
    assert_eq!(cluster.read(survivor, "consistency=bounded&max_staleness=1h").text(), "w");

    for index in [stopped, leader] {
        cluster.start_member(index);
    }
    for index in 0..3 {
        cluster.wait_ready(index);
    }
    let all = cluster.put_within(survivor, "k?ack=all", "x", "20s");
    assert_eq!(all.status, 204, "{all:?}");
    for index in 0..3 {
        assert_eq!(cluster.read(index, "consistency=any").text(), "x");
    }
}

/// A request with its timing and status.
struct TimedRequest {
    kind: &'static str,
    started: Instant,
    completed_at: Instant,
    status: u16,
}

/// Sends `signal` to the leader under load, and checks that no request waits for its deadline. Each gets a result or a retryable error as
/// soon as the connection breaks or a new leader is known.
fn check_leader_loss(signal: &str) {
    const DEADLINE: Duration = Duration::from_secs(14);
    let deadline = &format!("{}s", DEADLINE.as_secs());
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    let mut leaving = cluster.members[leader].take().expect("it runs");
    let stop = AtomicBool::new(false);
    let completed = AtomicUsize::new(0);
    let requests = Mutex::new(Vec::new());
    let shared = &cluster;
    let lost = std::thread::scope(|scope| {
        let load = kvfleet_local_cluster::wait::SetOnDrop(&stop);
        for client in 0..12 {
            let (stop, completed, requests) = (&stop, &completed, &requests);
            let via = others[client % 2];
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let started = Instant::now();
                    let (kind, response) = match client / 2 % 3 {
                        0 => ("PUT", shared.put_within(via, "k", "v", deadline)),
                        1 => ("GET", shared.read_within(via, "", deadline)),
                        _ => ("GET of the leader", shared.read_within(via, "consistency=leader", deadline)),
                    };
                    completed.fetch_add(1, Ordering::Relaxed);
                    let status = response.status;
                    let retryable = || response.json()["retryable"] == true;
                    assert!(status < 300 || matches!(status, 404) || retryable(), "{kind}: {response:?}");
                    let completed = Instant::now();
                    requests.lock().expect("no panic").push(TimedRequest {
                        kind,
                        started,
                        completed_at: completed,
                        status,
                    });
                }
            });
        }
        let wait_for_responses = |count: usize| {
            let target = completed.load(Ordering::Relaxed) + count;
            eventually("more responses", || (completed.load(Ordering::Relaxed) >= target).then_some(()));
        };
        wait_for_responses(100);
        leaving.signal(signal);
        let lost = Instant::now();
        wait_for_responses(100);
        drop(load);
        lost
    });
    if signal == "STOP" {
        leaving.signal("KILL");
    }
    leaving.wait();
    let requests = requests.into_inner().expect("no panic");
    for kind in ["PUT", "GET", "GET of the leader"] {
        let affected = || {
            requests
                .iter()
                .filter(|request| request.kind == kind && request.completed_at > lost)
        };
        let worst = |requests: &mut dyn Iterator<Item = &TimedRequest>| {
            requests.map(|request| request.completed_at - request.started.max(lost)).max()
        };
        let in_flight = worst(&mut affected().filter(|request| request.started <= lost));
        let after = worst(&mut affected());
        let refused = affected().filter(|request| request.status >= 500).count();
        println!("{signal}: {kind}: slowest in-flight request {in_flight:?}, {refused} refused");
        assert!(in_flight.is_some(), "no {kind} was in flight");
        let met_deadline = |request: &TimedRequest| request.completed_at - request.started < DEADLINE;
        assert!(affected().all(met_deadline), "a {kind} waited for its deadline");
        time_limit::check(&format!("{signal}: slowest {kind}"), after.expect("a request"), DEADLINE / 2);
    }
}

#[test]
fn in_flight_requests_complete_when_leader_is_killed() {
    check_leader_loss("KILL");
}

#[test]
fn in_flight_requests_complete_when_leader_is_paused() {
    check_leader_loss("STOP");
}
