//! Writes to records that are only on disk, and counts the file reads of each thread.

use std::fs;

use serde_json::{Value, json};

use crate::{
    harness::{Cluster, Port, builder},
    http::LONG_DEADLINE,
    member::eventually,
};

/// With the smallest memory limit, most of these leave the memtable.
const RECORDS: usize = 8_000;
const ROUNDS: usize = 4;

fn reads(cluster: &Cluster, thread: &str) -> u64 {
    let tasks = fs::read_dir(format!("/proc/{}/task", cluster.members[0].process.as_ref().unwrap().id()))
        .unwrap()
        .flatten();
    let named = tasks.filter(|task| fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name.trim_end() == thread));
    let counters = named.filter_map(|task| fs::read_to_string(task.path().join("io")).ok());
    counters
        .filter_map(|io| io.lines().find_map(|line| line.strip_prefix("syscr: ")?.parse::<u64>().ok()))
        .sum()
}

fn put_all(cluster: &Cluster, keys: impl Iterator<Item = String>, value: &str) {
    let operations: Vec<Value> = keys.map(|key| json!({"op": "put", "key": key, "value": value})).collect();
    let headers = [("content-type", "application/json"), ("kv-timeout", LONG_DEADLINE)];
    let body = json!({ "ops": operations }).to_string();
    let response = cluster
        .acme
        .request(cluster.address(0, Port::Data), "POST", "batch", &headers, body.as_bytes())
        .unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
}

#[test]
fn apply_thread_reads_no_files_for_a_batch_of_cold_or_new_keys() {
    let mut cluster = Cluster::start_with(builder(1).flags(&["--memory-limit=320Mi"]));
    for first in (0..RECORDS).step_by(500) {
        put_all(
            &cluster,
            (first..first + 500).map(|number| format!("{number:05}")),
            &"v".repeat(900),
        );
    }
    let mut offset = 0;
    let mut restart_and_write = || {
        cluster.terminate(0);
        cluster.spawn_ready(0, &[]);
        let before = reads(&cluster, "apply");
        offset += 1;
        put_all(
            &cluster,
            (offset..RECORDS).step_by(40).map(|number| format!("{number:05}")),
            "changed",
        );
        put_all(&cluster, (20..RECORDS).step_by(40).map(|number| format!("{number:05}+")), "new");
        (reads(&cluster, "prefetch"), reads(&cluster, "apply") - before)
    };
    eventually("the flush of the memtable", || {
        let (prefetch, apply) = restart_and_write();
        (prefetch + apply >= 80).then_some(())
    });
    let rounds: Vec<_> = (0..ROUNDS).map(|_| restart_and_write()).collect();
    let prefetched = rounds.iter().filter(|(prefetch, apply)| *prefetch >= 70 && *apply < 10);
    // A write waits at most a second for its prefetch, which a stalled machine can exceed.
    assert!(prefetched.count() >= ROUNDS - 1, "reads by prefetch and by apply: {rounds:?}");
    let usage = cluster.acme.send(cluster.address(0, Port::Data), "GET", "usage", b"").json();
    assert_eq!(usage["keys"]["used"], RECORDS + RECORDS / 40);
    assert!(cluster.value(0, "00041").contains("changed") && cluster.value(0, "00060+").contains("new"));
}
