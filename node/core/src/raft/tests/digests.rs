//! Tests that members tell damaged rows from a wrong digest.

use openraft::async_runtime::watch::WatchReceiver as _;

use super::{
    snapshots::{purge, wait_received, wait_settled},
    test_cluster::{TestCluster, open_store},
};
use crate::{
    peer::PeerAddress,
    raft::{Group, MemberChange, engine::snapshot::from_view},
    state::{TenantId, rows::keys},
    storage::{Keyspace, RowWrite, Store as _},
};

/// Stops a member, flips a bit in the last byte of a row, and restarts it.
async fn damage(cluster: &mut TestCluster, idx: usize, keyspace: Keyspace, key: Vec<u8>) {
    assert_eq!(cluster.get(idx, "k").await.as_deref(), Some("value"), "it has the row");
    cluster.stop(idx).await;
    flip_bit(cluster, idx, keyspace, key);
    cluster.start_ready(idx).await;
}

fn flip_bit(cluster: &TestCluster, idx: usize, keyspace: Keyspace, key: Vec<u8>) {
    let mut store = open_store(&cluster.home(idx).join("sm"));
    let mut value = store.reader().get(keyspace, &key).unwrap().unwrap().to_vec();
    *value.last_mut().unwrap() ^= 1;
    let write = RowWrite {
        keyspace,
        key,
        value: Some(value.into()),
    };
    store.write(vec![write]);
    store.persist().unwrap();
}

/// Returns a stopped group in which all members have changed a row without its digest, as a bug in apply would.
async fn with_wrong_digest(size: usize) -> TestCluster {
    let mut cluster = TestCluster::formed(size).await;
    for key in ["shared", "k"] {
        cluster.put(0, key, "value").await;
    }
    for idx in 0..size {
        assert_eq!(cluster.get(idx, "k").await.as_deref(), Some("value"));
    }
    for idx in 0..size {
        cluster.stop(idx).await;
        flip_bit(&cluster, idx, Keyspace::Records, keys::record(TenantId(1), "shared"));
    }
    cluster
}

async fn start_all(cluster: &mut TestCluster, members: &[usize]) {
    for idx in members {
        cluster.start(*idx).await;
    }
    for idx in members {
        cluster.wait_ready(*idx).await;
    }
}

/// Has each running member scrub and compare. Returns those that have found damage.
async fn check(cluster: &TestCluster) -> Vec<usize> {
    let mut members = cluster.running();
    for idx in &members {
        cluster.group(*idx).scrub().await.unwrap();
    }
    for idx in &members {
        cluster.group(*idx).parts.digests.compare_once().await;
    }
    members.retain(|idx| cluster.group(*idx).damage().is_some());
    members
}

fn is_corrected(group: &Group) -> bool {
    group.parts.core.views.latest().digest_corrected_ms() > 0
}

async fn wait_corrected(cluster: &TestCluster) {
    for idx in cluster.running() {
        cluster
            .wait_for(idx, "corrected", |group| is_corrected(group) && !group.has_digest_mismatch())
            .await;
        assert!(cluster.group(idx).scrub().await.unwrap());
    }
}

/// Adds a learner, which needs a snapshot.
async fn join(cluster: &mut TestCluster) -> usize {
    for idx in cluster.running() {
        purge(cluster.group(idx)).await;
    }
    let joiner = cluster.add_blank().await;
    cluster.change(0, MemberChange::AddLearner(cluster.learner(joiner))).await;
    wait_received(cluster, joiner).await;
    joiner
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn scrub_detects_corrupt_row_and_stops_member() {
    let (mut cluster, leader, [damaged, other]) = TestCluster::with_stable_leader().await;
    cluster.put(0, "k", "value").await;
    damage(&mut cluster, damaged, Keyspace::Records, keys::record(TenantId(1), "k")).await;
    // No two scrubs have the same log index, and the members must repeat them by themselves.
    let writer = cluster.spawn_writers(&[leader], "meanwhile");
    let group = cluster.group(damaged).clone();
    assert!(!group.scrub().await.unwrap());
    cluster.wait_for(damaged, "damaged", |group| group.damage().is_some()).await;
    writer.finish().await;
    assert!(group.failed().await.contains("the data on disk is corrupt"));
    assert!(!group.is_ready(), "a damaged member is not ready");
    assert!(group.local_read().is_err(), "a damaged member serves no reads");
    for healthy in [leader, other] {
        assert!(cluster.group(healthy).scrub().await.unwrap());
        assert_eq!(cluster.group(healthy).damage(), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn member_with_minority_digest_stops() {
    let (mut cluster, _, [damaged, _]) = TestCluster::with_stable_leader().await;
    cluster.put(0, "k", "value").await;
    wait_settled(&cluster).await;
    // The rows themselves stay consistent, so only a comparison with peers detects this.
    damage(&mut cluster, damaged, Keyspace::Meta, keys::DIGEST.to_vec()).await;
    wait_settled(&cluster).await;
    for idx in 0..3 {
        cluster.group(idx).parts.digests.compare_once().await;
    }
    let reason = cluster.group(damaged).damage().unwrap();
    assert!(reason.contains("a different digest than most voters"), "{reason}");
    for healthy in (0..3).filter(|idx| *idx != damaged) {
        assert_eq!(cluster.group(healthy).damage(), None, "the majority is not marked as damaged");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn wrong_digest_stops_only_the_member_that_is_also_damaged() {
    let mut cluster = with_wrong_digest(3).await;
    flip_bit(&cluster, 2, Keyspace::Records, keys::record(TenantId(1), "k"));
    start_all(&mut cluster, &[0, 1]).await;
    assert!(check(&cluster).await.is_empty());
    cluster.start(2).await;
    cluster.group(2).scrub().await.unwrap();
    cluster.wait_for(2, "damaged", |group| group.damage().is_some()).await;
    cluster.stop(2).await;
    assert!(check(&cluster).await.is_empty());
    assert!(cluster.group(0).has_digest_mismatch() && !is_corrected(cluster.group(0)));

    let joiner = join(&mut cluster).await;
    let [old, new] = [2, joiner].map(|idx| cluster.members[idx].id);
    cluster.change(0, MemberChange::Promote { id: new }).await;
    cluster.change(0, MemberChange::Remove { id: old }).await;
    assert!(check(&cluster).await.is_empty());
    wait_corrected(&cluster).await;
    assert_eq!(cluster.get(joiner, "k").await.as_deref(), Some("value"));
    cluster.put(joiner, "shared", "new").await;
    assert!(cluster.group(joiner).scrub().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sole_voter_serves_with_a_wrong_digest_but_sends_no_snapshot() {
    let mut cluster = with_wrong_digest(1).await;
    start_all(&mut cluster, &[0]).await;
    assert!(check(&cluster).await.is_empty());
    let written = cluster.put_many(10).await;
    cluster.assert_contains(&written).await;
    assert_sends_no_snapshot(&mut cluster).await;
    assert!(cluster.group(0).has_digest_mismatch() && !is_corrected(cluster.group(0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn unconfirmed_rows_are_not_sent_in_a_snapshot() {
    let mut cluster = with_wrong_digest(3).await;
    cluster.start(0).await;
    assert!(check(&cluster).await.is_empty(), "unreachable peers are no evidence");
    assert_sends_no_snapshot(&mut cluster).await;
}

/// Has the first member offer a snapshot to a new one.
async fn assert_sends_no_snapshot(cluster: &mut TestCluster) {
    let joiner = cluster.add_blank().await;
    let learner = cluster.learner(joiner);
    let peer = PeerAddress {
        id: learner.id,
        address: learner.peer,
    };
    let parts = &cluster.group(0).parts;
    let vote = parts.core.raft.metrics().borrow_watched().vote;
    let snapshot = from_view(parts.core.views.latest()).unwrap().unwrap();
    let sent = parts.transfers.send(&parts.core.transport, &peer, vote, snapshot).await;
    assert!(sent.is_err_and(|error| error.to_string().contains("the rows have digest")));
    assert_eq!(cluster.group(0).damage(), None);
    assert_eq!(cluster.group(joiner).parts.core.views.latest().applied(), None);
}
