//! Tests the consistency of reads, writes and feeds on three processes, through every member and while members are down.

use std::time::{Duration, Instant};

use kvfleet_harness::wait::Progress;

use crate::{
    harness::{Cluster, Port},
    http::{LONG_DEADLINE, Response},
    member::eventually,
    time_limit,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

impl Cluster {
    fn read(&self, index: usize, query: &str) -> Response {
        self.read_within(index, query, LONG_DEADLINE)
    }

    fn read_within(&self, index: usize, query: &str, timeout: &str) -> Response {
        self.try_request(index, "GET", &format!("k?{query}"), "", timeout).unwrap()
    }

    fn put_within(&self, index: usize, key: &str, value: &str, timeout: &str) -> Response {
        self.try_request(index, "PUT", key, value, timeout).unwrap()
    }
}

fn revision(response: &Response) -> u64 {
    response.header("kv-revision").expect("a revision").parse().expect("a number")
}

#[test]
fn write_is_readable_on_every_member() {
    let cluster = Cluster::stable();
    for round in 0..30 {
        let via = round % 3;
        let value = format!("{round}");
        let all = cluster.request(via, "PUT", "k?ack=all", &value);
        assert!(all.status < 300, "through {}: {all:?}", NAMES[via]);
        for (index, name) in NAMES.iter().enumerate() {
            let read = cluster.read(index, "consistency=any");
            assert_eq!(read.text(), value, "on {name}: {read:?}");
            assert_eq!(read.header("kv-node"), Some(*name));
            assert!(revision(&read) >= revision(&all));
            assert!(read.header("kv-staleness-ms").is_some(), "{read:?}");
        }
        let value = format!("{round} again");
        let quorum = cluster.request(via, "PUT", "k", &value);
        for (index, name) in NAMES.iter().enumerate() {
            for consistency in ["any", "bounded", "leader", "linearizable"] {
                let query = format!("consistency={consistency}&min_revision={}", revision(&quorum));
                let read = cluster.request(index, "GET", &format!("k?{query}"), "");
                assert_eq!(read.text(), value, "on {name} with {query}: {read:?}");
            }
        }
    }
    // After a delete with `ack=all` the key is absent everywhere, even if another client deleted it just before.
    for round in 0..10 {
        cluster.request(0, "PUT", "k?ack=all", "v");
        cluster.request(round % 3, "DELETE", "k", "");
        let again = cluster.request((round + 1) % 3, "DELETE", "k?ack=all", "");
        assert_eq!((again.status, again.header("kv-existed")), (204, Some("false")));
        for index in 0..3 {
            assert_eq!(cluster.read(index, "consistency=any").status, 404);
        }
    }
}

#[test]
fn isolated_member_serves_stale_reads_and_reports_staleness() {
    let mut cluster = Cluster::stable();
    let put = cluster.request(0, "PUT", "k?ack=all", "v");
    let first = revision(&put);
    let leader = cluster.leader();
    let stopped = (leader + 1) % 3;
    let survivor = (leader + 2) % 3;

    cluster.kill(stopped);
    // On a busy machine the deadline may pass before the write is committed.
    let problem = eventually("a committed write", || {
        let started = Instant::now();
        let late = cluster.put_within(survivor, "k?ack=all", "w", "700ms");
        assert!(late.status >= 500 && started.elapsed() >= Duration::from_millis(700), "{late:?}");
        Some(late.json()).filter(|problem| late.status == 504 && problem["current_revision"].is_u64())
    });
    assert_eq!(problem["code"], "deadline-exceeded");
    assert_eq!(problem["outcome"], "unknown");
    assert!(problem["current_revision"].as_u64() > Some(first), "{problem}");
    assert_eq!(cluster.read(survivor, "").text(), "w", "the write took effect");
    let written = format!("consistency=any&min_revision={}", problem["current_revision"]);
    assert_eq!(cluster.read(survivor, &written).text(), "w");

    cluster.kill(leader);
    let isolated_at = Instant::now();
    for consistency in ["linearizable", "leader"] {
        let read = || cluster.read_within(survivor, &format!("consistency={consistency}"), "300ms");
        let refused = eventually("a refusal", || Some(read()).filter(|response| response.status != 504));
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
        cluster.spawn(index, &[]);
    }
    for index in 0..3 {
        cluster.wait_ready(index);
    }
    let all = cluster.request(survivor, "PUT", "k?ack=all", "x");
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
    const DEADLINE: Duration = Duration::from_secs(30);
    let deadline = &format!("{}s", DEADLINE.as_secs());
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    let leaving = cluster.member(leader).take_process().unwrap();
    let progress = Progress::default();
    let send = |client: usize| {
        let via = others[client % 2];
        let mut requests = Vec::new();
        while progress.is_running() {
            let started = Instant::now();
            let (kind, response) = match client / 2 % 3 {
                0 => ("PUT", cluster.put_within(via, "k", "v", deadline)),
                1 => ("GET", cluster.read_within(via, "", deadline)),
                _ => ("GET of the leader", cluster.read_within(via, "consistency=leader", deadline)),
            };
            progress.record();
            let status = response.status;
            let retryable = || response.json()["retryable"] == true;
            assert!(status < 300 || status == 404 || retryable(), "{kind}: {response:?}");
            requests.push(TimedRequest {
                kind,
                started,
                completed_at: Instant::now(),
                status,
            });
        }
        requests
    };
    let (lost, requests): (_, Vec<_>) = std::thread::scope(|scope| {
        let load = progress.stop_on_drop();
        let clients: Vec<_> = (0..12).map(|client| scope.spawn(move || send(client))).collect();
        progress.blocking_wait_for(100).unwrap();
        leaving.signal(signal).unwrap();
        let lost = Instant::now();
        progress.blocking_wait_for(100).unwrap();
        drop(load);
        (lost, clients.into_iter().flat_map(|client| client.join().unwrap()).collect())
    });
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
        time_limit::check(
            &format!("{signal}: slowest {kind}"),
            after.expect("a request"),
            Duration::from_secs(7),
        );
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

#[test]
fn member_without_leader_closes_its_feeds() {
    let mut cluster = Cluster::start();
    cluster.write_until_acknowledged(&[0], "before");
    assert_eq!(cluster.value(0, "before"), "before");
    let acme = cluster.acme.clone();
    let port = cluster.address(0, Port::Data);
    let ndjson = [("accept", "application/x-ndjson")];
    let subscribe = || {
        let acme = acme.clone();
        std::thread::spawn(move || acme.request(port, "GET", "changes", &ndjson, b""))
    };
    let mut stream = subscribe();
    eventually("an open feed", || {
        // A stall can leave the member without a leader too early.
        if stream.is_finished() {
            stream = subscribe();
        }
        (cluster.metrics(0).metric("kvfleet_feeds") == 1).then_some(())
    });
    cluster.kill(1);
    cluster.kill(2);

    let poll = |path: &str| acme.request(port, "GET", path, &[], b"").expect("a response");
    let alone_since = std::time::Instant::now();
    let refused = eventually("a refused poll", || {
        // A delay only makes the member more stale.
        let alone = alone_since.elapsed();
        let response = poll("changes?timeout=1s");
        assert!(
            response.status != 200 || alone.as_secs() < 30,
            "served after {alone:?} without a leader"
        );
        Some(response).filter(|poll| !matches!(poll.status, 200 | 504))
    });
    refused.assert_refused(503, "no-leader");
    for path in ["changes", "changes?initial=true"] {
        let reopened = acme.request(port, "GET", path, &ndjson, b"").expect("a response");
        reopened.assert_refused(503, "no-leader");
    }
    assert_eq!(
        poll("changes?since=0").json()["changes"][0]["key"],
        "before",
        "applied changes are still served"
    );
    let text = stream.join().expect("no panic").expect("a stream that ends").text();
    assert!(text.contains(r#""type":"end""#) && text.contains("no-leader"), "{text}");

    cluster.spawn(1, &[]);
    eventually("a served poll", || (poll("changes?timeout=0s").status == 200).then_some(()));
}
