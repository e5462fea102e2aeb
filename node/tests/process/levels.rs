//! Tests feature levels: the floor, and data of a level that the binary does not support.

use std::path::Path;

use kvfleet_node_state::{
    state::{
        Level,
        rows::{keys, meta},
    },
    storage::{Direction, FjallStoreManager, KeyRange, Keyspace, RowWrite, Store},
};

use crate::{
    harness::{Cluster, Port, builder},
    http::{Tenant, get, is_ready},
    member::{Member, eventually},
};

const FLOOR: u64 = Level::FLOOR.0 as u64;
const NEWEST: u64 = Level::NEWEST.0 as u64;
const NEXT: u64 = NEWEST + 1;

/// Waits until every member reports `level`.
fn wait_for_level(cluster: &Cluster, level: u64) {
    for index in 0..3 {
        cluster.wait_for_report(index, |report| report["level"] == level);
    }
}

/// Overwrites the level of a stopped member, as a raise by a later release does.
fn store_level(data_dir: &Path, level: u64) {
    let mut store = FjallStoreManager::open(&data_dir.join("sm")).expect("a store");
    store.write(vec![RowWrite {
        keyspace: Keyspace::Meta,
        key: keys::LEVEL.to_vec(),
        value: Some(meta::encode_number(level)),
    }]);
    store.persist().expect("a flush");
}

/// Reads all rows of a stopped member.
fn rows(data_dir: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
    let reader = FjallStoreManager::open(&data_dir.join("sm")).expect("a store").reader();
    let all = Keyspace::ALL.into_iter().flat_map(|keyspace| {
        let rows = reader.range(keyspace, KeyRange::ALL, Direction::Ascending);
        rows.map(|row| row.expect("a row"))
            .map(|(key, value)| (key.to_vec(), value.to_vec()))
    });
    all.collect()
}

#[test]
fn data_of_a_higher_level_is_rejected_and_left_unmodified() {
    let mut cluster = Cluster::stable();
    cluster.write_until_acknowledged(&[0], "before");
    wait_for_level(&cluster, NEWEST);
    let report = cluster.report(0);
    assert_eq!(report["supportedLevels"], serde_json::json!({"lowest": FLOOR, "highest": NEWEST}));
    let stats = cluster.admin(0, "GET", "/admin/stats", None).json();
    assert!(stats["level"] == NEWEST && stats["supportedLevels"]["highest"] == NEWEST, "{stats}");

    cluster.terminate(2);
    store_level(&cluster.members[2].data, NEXT);
    let error =
        format!("this data is of feature level {NEXT}, this program knows up to {NEWEST}: run kvnode of a version that knows level {NEXT}");
    let before = rows(&cluster.members[2].data);
    for _ in 0..2 {
        cluster.spawn(2, &[]);
        let status = cluster.member(2).wait_for_exit().unwrap();
        assert_eq!(status.code(), Some(1), "{}", cluster.members[2].log());
        assert!(cluster.members[2].log().contains(&error), "{}", cluster.members[2].log());
        assert_eq!(rows(&cluster.members[2].data), before);
    }
    cluster.write_until_acknowledged(&[0], "meanwhile");
    store_level(&cluster.members[2].data, NEWEST);
    cluster.spawn_ready(2, &[]);
    for key in ["before", "meanwhile"] {
        assert_eq!(cluster.value(2, key), key);
    }
}

#[test]
fn new_cluster_starts_at_the_floor_despite_a_hold() {
    let cluster = Cluster::start_with(builder(3).stable_leader().env("KVNODE_HOLD_LEVEL", "true"));
    for index in 0..3 {
        assert_eq!(cluster.report(index)["level"], FLOOR);
        let port = cluster.address(index, Port::Data);
        assert_eq!(cluster.acme.send(port, "POST", "counters/n", br#"{"add":1}"#).status, 200);
    }
}

#[test]
fn unsupported_max_level_is_rejected() {
    let logs = tempfile::tempdir().expect("a directory");
    for level in [FLOOR - 1, NEXT] {
        let mut member = Member::kvnode(logs.path(), "dev", &["--dev", "--max-level", &level.to_string()]);
        assert_eq!(member.wait().code(), Some(2));
        let stderr = member.stderr();
        let expected = format!("must be a feature level between {FLOOR} and {NEWEST}");
        assert!(stderr.contains(&expected), "{stderr}");
        assert!(stderr.contains("remove the flag"), "{stderr}");
    }
}

#[test]
fn new_cluster_serves_the_full_api_once_ready() {
    let cluster = Cluster::stable();
    let small = Tenant::load(&cluster.group, "small");
    for index in 0..3 {
        let port = cluster.address(index, Port::Data);
        let added = cluster.acme.send(port, "POST", "counters/n", br#"{"add":1}"#);
        assert_eq!(added.status, 200);
        let usage = small.send(port, "GET", "usage", b"").json();
        assert_eq!(usage["limits"]["rateLimit"]["requestsPerSecond"], 5, "{usage}");
    }
}

#[test]
fn dev_member_is_ready_only_after_provisioning() {
    let logs = tempfile::tempdir().expect("a directory");
    let mut member = Member::dev(logs.path(), "dev", &["--log-level", "info"]);
    let health = member.logged_address("health");
    let metrics = member.logged_address("metrics");
    let revision = || get(metrics, "/metrics").metric("kvfleet_revision");
    eventually("readiness", || is_ready(health).then_some(()));
    let at_readiness = revision();
    let (port, demo) = member.demo();
    assert_eq!(revision(), at_readiness, "the tenant was configured after readiness");
    let added = demo.request(port, "POST", "counters/n", &[], br#"{"add":1}"#);
    assert_eq!(added.expect("a response").status, 200);
}
