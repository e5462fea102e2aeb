//! Tests that a range delete takes effect on all members at once, and that leaders reap the records later.

use super::{
    commands::put,
    test_cluster::{TestCluster, deadline, get},
};
use crate::{
    raft::Group,
    state::{Command, Response, TenantId, View, Write},
};

const TENANT: TenantId = TenantId(1);

async fn wait_for_all(cluster: &TestCluster, what: &str, condition: impl Fn(&View) -> bool) {
    for idx in cluster.running() {
        let condition = |group: &Group| condition(&group.parts.core.views.latest());
        cluster.wait_for(idx, what, condition).await;
    }
}

/// Performs a linearizable read on each running member.
async fn get_on_all(cluster: &TestCluster, key: &str) -> Vec<Option<String>> {
    let mut found = Vec::new();
    for idx in cluster.running() {
        found.push(get(cluster.group(idx).read_barrier(deadline()).await.unwrap(), key).await);
    }
    found
}

/// The guarantee also holds if the leader fails while the records are being reaped.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn deleted_range_is_absent_everywhere_and_later_writes_survive() {
    let (mut cluster, leader, [follower, other]) = TestCluster::with_leader().await;
    let puts = (0..3_000).map(|n| put(&format!("a/{n:04}"), "old"));
    let write = Write {
        all_or_nothing: true,
        ..Write::new(TENANT, puts.filter_map(|put| put.single_operation().cloned()).collect())
    };
    cluster.group(leader).propose(Command::Write(write), deadline()).await.unwrap();
    cluster.put(leader, "b", "kept").await;

    let tenant = TENANT;
    let prefix = "a/".to_owned();
    let result = cluster
        .group(follower)
        .propose(Command::delete_range(tenant, prefix), deadline())
        .await;
    assert!(matches!(result, Ok(Response::RangeDeleted(_))), "{result:?}");
    for key in ["a/0000", "a/1500", "a/2999"] {
        assert_eq!(get_on_all(&cluster, key).await, [None, None, None], "{key}");
    }
    cluster.put(other, "a/2999", "new").await;

    // The next leader continues reaping, and the old one catches up after its restart.
    cluster.stop(leader).await;
    cluster.leader().await;
    cluster.put(other, "a/1500", "new").await;
    wait_for_all(&cluster, "rid of deleted records", |view| !view.hides_records(TENANT)).await;
    cluster.start_ready(leader).await;
    wait_for_all(&cluster, "rid of deleted records", |view| !view.hides_records(TENANT)).await;
    for (key, expected) in [
        ("a/0000", None),
        ("a/1500", Some("new")),
        ("a/2999", Some("new")),
        ("b", Some("kept")),
    ] {
        assert_eq!(get_on_all(&cluster, key).await, vec![expected.map(str::to_owned); 3], "{key}");
    }
}
