//! Tests feature levels. A binary that does not support the group's level exits without modifying any data.

use std::path::Path;

use kvfleet_node_state::storage::{Direction, FjallStoreManager, KeyRange, Keyspace, Store};

use crate::{
    harness::{Cluster, Port, builder},
    http::{Tenant, get, is_ready},
    member::{Member, eventually},
};

const LEVEL_ERROR: &str = "this data is of feature level 10, this program knows up to 1: run kvnode of a version that knows level 10";

/// Waits until every member reports `level`.
fn wait_for_level(cluster: &Cluster, level: u64) {
    for index in 0..3 {
        cluster.wait_for_report(index, |report| report["level"] == level);
    }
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
fn older_binary_rejects_data_of_a_higher_level() {
    let mut cluster = Cluster::stable();
    cluster.write_until_acknowledged(&[0], "before");
    wait_for_level(&cluster, 10);
    let report = cluster.report(0);
    assert_eq!(report["supportedLevels"], serde_json::json!({"lowest": 1, "highest": 10}));
    let stats = cluster.admin(0, "GET", "/admin/stats", None).json();
    assert!(stats["level"] == 10 && stats["supportedLevels"]["highest"] == 10, "{stats}");

    cluster.terminate(2);
    let before = rows(&cluster.members[2].data);
    for _ in 0..2 {
        cluster.spawn(2, &["--max-level=1"]);
        let status = cluster.member(2).wait_for_exit().unwrap();
        assert_eq!(status.code(), Some(1), "{}", cluster.members[2].log());
        assert!(cluster.members[2].log().contains(LEVEL_ERROR), "{}", cluster.members[2].log());
        assert_eq!(rows(&cluster.members[2].data), before);
    }
    cluster.write_until_acknowledged(&[0], "meanwhile");
    cluster.spawn_ready(2, &[]);
    for key in ["before", "meanwhile"] {
        assert_eq!(cluster.value(2, key), key);
    }
}

/// A binary can be rolled back until the level is raised, which is the purpose of holding it.
#[test]
fn held_level_allows_rollback_to_older_binary() {
    let mut cluster = Cluster::start_with(builder(3).stable_leader().env("KVNODE_HOLD_LEVEL", "true"));
    eventually("a leader that reports what holds the level", || {
        let report = cluster.report(cluster.leader());
        let held_by = report["levelHeldBy"].as_array()?;
        held_by.iter().any(|by| by == "a was started with --hold-level").then_some(())
    });
    wait_for_level(&cluster, 1);
    cluster.terminate(2);
    cluster.spawn_ready(2, &["--max-level=1"]);
    cluster.write_until_acknowledged(&[2], "put-back");
    let report = cluster.report(2);
    assert!(report["level"] == 1 && report["supportedLevels"]["highest"] == 1, "{report}");
}

#[test]
fn unsupported_max_level_is_rejected() {
    let logs = tempfile::tempdir().expect("a directory");
    for level in ["0", "11"] {
        let mut member = Member::kvnode(logs.path(), "dev", &["--dev", "--max-level", level]);
        assert_eq!(member.wait().code(), Some(2));
        let stderr = member.stderr();
        assert!(stderr.contains("must be a feature level between 1 and 10"), "{stderr}");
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
