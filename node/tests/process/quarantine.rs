//! Tests that a member with damaged data stays up, reports the reason, and stays out of Raft.

use std::path::Path;

use crate::{
    harness::{Cluster, Port},
    http::{admin_request_with, get, request},
    member::{eventually, kvnode},
};

/// Zeroes the start of a record in the middle of a member's log, like a lost sector.
pub fn damage_log(data_dir: &Path) {
    let dumped = kvnode(&["dump-log", "--data-dir", data_dir.to_str().expect("text")]);
    let lines = String::from_utf8(dumped.stdout).expect("text");
    let entries: Vec<serde_json::Value> = lines
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .filter(|line: &serde_json::Value| line["index"].is_u64())
        .collect();
    let entry = &entries[entries.len() / 2];
    let segment = data_dir.join("raft").join(entry["segment"].as_str().expect("a name"));
    let offset = usize::try_from(entry["offset"].as_u64().expect("a number")).expect("small");
    let mut bytes = std::fs::read(&segment).expect("the segment");
    bytes[offset..offset + 16].fill(0);
    std::fs::write(&segment, bytes).expect("written");
}

/// Kills a member once it has caught up, damages its log and restarts it.
pub fn restart_damaged(cluster: &mut Cluster, victim: usize) {
    cluster.assert_written(victim);
    cluster.kill(victim);
    damage_log(&cluster.members[victim].data);
    cluster.spawn(victim, &[]);
}

#[test]
fn member_with_damaged_log_is_quarantined_and_never_votes() {
    let mut cluster = Cluster::start();
    cluster.write(&[0, 1, 2], 20);
    let victim = (cluster.leader() + 1) % 3;
    restart_damaged(&mut cluster, victim);

    let not_ready = eventually("the reason on the health port", || {
        let response = request(cluster.address(victim, Port::Health), "GET", "/readyz", &[], b"").ok()?;
        response.text().contains("quarantined").then_some(response)
    });
    not_ready.assert_refused(503, "quarantined");
    assert!(not_ready.text().contains("damaged in"), "{not_ready:?}");
    for path in ["/livez", "/startupz"] {
        assert_eq!(get(cluster.address(victim, Port::Health), path).status, 200, "{path}");
    }
    let metrics = cluster.metrics(victim);
    assert_eq!(metrics.metric("kvfleet_quarantined"), 1);
    assert!(!metrics.text().contains("kvfleet_raft_term"), "{}", metrics.text());
    let refused = cluster.request(victim, "GET", "k0", "");
    refused.assert_refused(503, "quarantined");

    let report = cluster.admin(victim, "GET", "/admin/members", None);
    assert_eq!((report.status, report.json()["state"].as_str()), (200, Some("Quarantined")));
    let reason = report.json()["reason"].to_string();
    assert!(reason.contains("damaged in"), "{reason}");
    assert_eq!(cluster.admin(victim, "GET", "/admin/stats", None).json()["state"], "Quarantined");
    let write = cluster.admin(victim, "PUT", "/admin/tenants/acme", None);
    write.assert_refused(503, "quarantined");
    // A pod of another shard may have had this address before.
    let address = cluster.address(victim, Port::Admin);
    let tls = cluster.operator_tls();
    let other_shard = [("kv-shard", "1")];
    let release = admin_request_with(address, &tls, "POST", "/admin/release", &other_shard, None).expect("a response");
    assert!(release.text().contains("this member belongs to shard 0"), "{release:?}");

    // The other two have all data, but lose their quorum when one stops, because the quarantined member does not vote.
    (1..3).for_each(|offset| cluster.assert_written((victim + offset) % 3));
    let leader = cluster.leader();
    let other = 3 - victim - leader;
    cluster.kill(leader);
    // The request waits for a leader until its deadline, which spans several election timeouts.
    let refused = cluster.try_request(other, "PUT", "nobody", "v", "5s").expect("a response");
    assert!(matches!(refused.status, 503 | 504), "{refused:?}");
    assert_eq!(cluster.metrics(other).metric("kvfleet_raft_is_leader"), 0);
    cluster.spawn_ready(leader, &[]);
    cluster.wait_ready(other);
    cluster.assert_written(other);

    // A quarantined member exits cleanly.
    cluster.terminate(victim);
}
