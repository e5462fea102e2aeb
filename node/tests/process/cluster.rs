//! Tests a cluster of three processes: replication, the loss of the leader, and the script and tenants of `examples/standalone`.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use kvfleet_harness::{group::GroupConfig, ports, process::command, wait::Progress};

use crate::{
    harness::{Cluster, builder},
    http::{LONG_DEADLINE, Tenant, is_ready},
    member::{KVNODE, Member, eventually},
    time_limit,
};

#[test]
fn cluster_survives_loss_of_leader() {
    let mut cluster = Cluster::start();
    (0..3).for_each(|index| cluster.write(&[index], 1));
    (0..3).for_each(|index| cluster.assert_written(index));

    let leader = cluster.leader();
    cluster.kill(leader);
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    cluster.write(&others, 20);

    cluster.spawn_ready(leader, &[]);
    cluster.assert_written(leader);
}

#[test]
fn leader_sigterm_under_load_fails_no_request() {
    // That of `stable_leader`.
    const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
    let mut cluster = Cluster::start_with(builder(3).stable_leader().flags(&["--drain-delay=2s"]));
    let leader = cluster.leader();
    let term = cluster.metrics(leader).metric("kvfleet_raft_term");
    let writes = terminate_under_load(&mut cluster, leader);
    let mut times: Vec<Instant> = writes.iter().flatten().map(|(_, time)| *time).collect();
    times.sort();
    let gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().expect("many writes");
    time_limit::check("largest gap between acknowledged writes", gap, Duration::from_millis(700));

    let writes: Vec<_> = writes.into_iter().collect::<Result<_, _>>().expect("no write fails");
    let other = (leader + 1) % 3;
    assert_eq!(cluster.metrics(other).metric("kvfleet_raft_term"), term + 1, "one change of leader");
    for (key, _) in writes.iter().step_by(17) {
        assert_eq!(cluster.value(other, key), "v", "{key}");
    }
    let leader = &cluster.members[leader];
    // On a busy machine, the transfer can complete after the leader has stopped waiting for it. An election would take the whole timeout.
    let was_transferred = leader.log().contains("transferring leadership") && gap < ELECTION_TIMEOUT;
    assert!(was_transferred, "gap: {gap:?}\n{}", leader.log_tail());
}

/// Returns the key and time of each acknowledged write, and the error of each other one.
fn terminate_under_load(cluster: &mut Cluster, leader: usize) -> Vec<Result<(String, Instant), String>> {
    let mut leaving = cluster.member(leader).take_process().unwrap();
    let progress = Progress::default();
    let write = |writer: usize| {
        let mut writes = Vec::new();
        let mut via = writer % 3;
        while progress.is_running() {
            // Like a load balancer, use the terminating member until it reports not ready.
            if via == leader && !cluster.members[via].is_ready() {
                via = (leader + 1) % 3;
            }
            let key = format!("w{writer}-{}", writes.len());
            writes.push(match cluster.try_request(via, "PUT", &key, "v", LONG_DEADLINE) {
                Ok(response) if response.status == 201 => {
                    progress.record();
                    Ok((key, Instant::now()))
                }
                other => Err(format!("through member {via}: {other:?}")),
            });
        }
        writes
    };
    std::thread::scope(|scope| {
        let load = progress.stop_on_drop();
        let writers: Vec<_> = (0..6).map(|writer| scope.spawn(move || write(writer))).collect();
        progress.blocking_wait_for(50).unwrap();
        let started = Instant::now();
        assert_eq!(leaving.terminate().unwrap().code(), Some(0));
        let elapsed = started.elapsed();
        assert!(elapsed > Duration::from_secs(2), "the drain delay was cut short: {elapsed:?}");
        progress.blocking_wait_for(50).unwrap();
        drop(load);
        time_limit::check("shutdown of the leader", elapsed, Duration::from_secs(10));
        writers.into_iter().flat_map(|writer| writer.join().expect("no panic")).collect()
    })
}

/// Returns the bytes that a member has sent to its peers, after and before compression.
fn sent_bytes(cluster: &Cluster, index: usize) -> (u64, u64) {
    let metrics = cluster.metrics(index);
    let names = ["kvfleet_peer_sent_bytes_total", "kvfleet_peer_sent_uncompressed_bytes_total"];
    names.map(|name| metrics.metric(name)).into()
}

#[test]
fn replication_is_compressed_only_above_enabled_threshold() {
    const VALUE_BYTES: usize = 200_000;
    for (threshold, compressed) in [("4Ki", true), ("0", false), ("1Mi", false)] {
        let cluster = Cluster::start_with(builder(3).stable_leader().env("KVNODE_COMPRESS_ABOVE", threshold));
        let leader = cluster.leader();
        let before = sent_bytes(&cluster, leader);
        for index in 0..5 {
            let text = "a text that repeats itself; ".repeat(VALUE_BYTES / 28);
            let put = cluster.request(leader, "PUT", &format!("text-{index}"), &text);
            assert_eq!(put.status, 201);
        }
        for index in 0..3 {
            assert_eq!(cluster.value(index, "text-4").len(), VALUE_BYTES / 28 * 28, "through {index}");
        }
        let after = sent_bytes(&cluster, leader);
        let wire = after.0 - before.0;
        let plain = after.1 - before.1;
        println!("compressAbove {threshold}: {wire} bytes sent for {plain}");
        // Only one follower, which completes the quorum, is certain to have received the values.
        assert!(plain > 5 * VALUE_BYTES as u64 * 9 / 10, "{threshold}: {plain}");
        if compressed {
            assert!(wire < plain / 5, "{threshold}: {wire} bytes sent for {plain}");
        } else {
            assert_eq!(wire, plain, "{threshold}");
        }
    }
}

#[test]
fn example_script_forms_a_cluster_and_restarts_a_member() {
    let home = tempfile::tempdir().unwrap();
    let base_port = ports::find_free(40).unwrap();
    let start = |name| {
        let mut script = command(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/standalone/member"));
        script.env("KVFLEET_DIR", home.path()).env("KVFLEET_PORT", base_port.to_string());
        script.env("KVNODE", KVNODE).env("KVNODE_DISK_RESERVE", "1Mi");
        Member::start(home.path(), name, script.arg(name))
    };
    let address = |offset| SocketAddr::from(([127, 0, 0, 1], base_port + offset));
    let [first, _second, _third] = ["a", "b", "c"].map(start);
    let id = String::new();
    let directory = home.path().to_owned();
    let acme = Tenant::load(&GroupConfig { id, directory }, "acme");
    assert!(acme.send(address(10), "PUT", "keys/greeting", b"hello").status < 300);

    first.kill();
    let _restarted = start("a");
    for offset in [10, 20, 30] {
        eventually("a ready member", || is_ready(address(offset + 1)).then_some(()));
        assert_eq!(acme.send(address(offset), "GET", "keys/greeting", b"").text(), "hello");
    }
}
