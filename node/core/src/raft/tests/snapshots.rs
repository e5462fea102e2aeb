//! Tests snapshot transfer to members that cannot catch up from the log.

use openraft::async_runtime::watch::WatchReceiver as _;

use super::{
    commands::put,
    test_cluster::{TIMEOUT, TestCluster, deadline},
    workload::all_acknowledged,
};
use crate::{
    peer::{Lane, RpcMethod},
    raft::{
        Group, MemberChange,
        engine::encoding::{RpcBody as _, SnapshotRequest, SnapshotResponse, SnapshotStep},
    },
    state::snapshot::SnapshotStream,
};

/// Flushes the state and purges the log up to it. Returns the last purged index.
pub(super) async fn purge(group: &Group) -> u64 {
    group.parts.log_purger.flush().await.unwrap();
    let raft = &group.parts.core.raft;
    let index = raft.metrics().borrow_watched().snapshot.unwrap().index;
    raft.trigger().purge_log(index).await.unwrap();
    let waiting = raft.wait(Some(TIMEOUT));
    let purged = waiting.metrics(|now| now.purged.is_some_and(|purged| purged.index >= index), "purged");
    purged.await.unwrap();
    index
}

/// Returns the number of received snapshots once there is one. A snapshot is counted only after it is installed.
pub(super) async fn wait_received(cluster: &TestCluster, idx: usize) -> u64 {
    let received = |group: &Group| group.snapshot_counters().received;
    cluster.wait_for(idx, "counting its snapshot", |group| received(group) > 0).await;
    received(cluster.group(idx))
}

async fn wait_applied(cluster: &TestCluster, idx: usize, index: Option<u64>) {
    cluster
        .wait_for(idx, "caught up", |group| group.status().applied_index >= index)
        .await;
}

/// Waits until all members have applied the same entry.
pub(super) async fn wait_settled(cluster: &TestCluster) {
    let is_settled = |_: &Group| {
        let views = [0, 1, 2].map(|idx| cluster.group(idx).parts.core.views.latest());
        views.iter().all(|view| view.applied() == views[0].applied())
    };
    cluster.wait_for(0, "at the same entry as its peers", is_settled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn follower_behind_purged_log_gets_snapshot_while_writes_continue() {
    let (mut cluster, leader, [offline, _]) = TestCluster::with_stable_leader().await;
    let mut written = cluster.put_many(50).await;
    cluster.stop(offline).await;
    for n in 0..200 {
        // Large enough for many frames.
        let key = format!("missed/{n}");
        let value = format!("{n}").repeat(20_000);
        cluster.put(leader, &key, &value).await;
        written.insert(key, value);
    }
    let purged = purge(cluster.group(leader)).await;

    // Writes continue while the snapshot is sent.
    let writer = cluster.spawn_writers(&[leader], "meanwhile");
    cluster.start(offline).await;
    let behind = cluster.group(offline).status().applied_index.unwrap_or(0);
    assert!(behind < purged, "the follower must need a snapshot");
    wait_applied(&cluster, offline, Some(purged)).await;
    let writes = writer.finish().await;
    let slowest = writes[0].iter().map(|write| write.finished - write.started).max();
    eprintln!("{} writes meanwhile, the slowest took {slowest:?}", writes[0].len());
    cluster
        .wait_for(leader, "counting its snapshot", |group| group.snapshot_counters().sent > 0)
        .await;
    assert_eq!(cluster.group(leader).snapshot_counters().sent, 1, "one snapshot was sent");
    assert_eq!(wait_received(&cluster, offline).await, 1, "and received");
    written.extend(all_acknowledged(writes));
    cluster.assert_contains(&written).await;

    // The installed state survives a restart, and the member can form a quorum without the old leader.
    cluster.stop(offline).await;
    cluster.start_ready(offline).await;
    cluster.stop(leader).await;
    cluster.assert_contains(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn purge_and_restart_lose_no_data() {
    let mut cluster = TestCluster::formed(1).await;
    let mut written = cluster.put_many(60).await;
    for n in 60..100 {
        let key = format!("k{}", n % 60);
        let value = format!("v{n}");
        cluster.put(0, &key, &value).await;
        written.insert(key, value);
        if n == 70 {
            purge(cluster.group(0)).await;
        }
    }
    cluster.stop(0).await;
    cluster.start_ready(0).await;
    cluster.assert_contains(&written).await;
    let metrics = cluster.group(0).parts.core.raft.metrics();
    assert!(metrics.borrow_watched().purged.is_some(), "the log is still purged");
    cluster.put(0, "and", "on").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn all_members_have_identical_state() {
    let cluster = TestCluster::stable(3).await;
    let write = |group: Group, idx| async move {
        for n in 0..kvfleet_harness::cases::by_size(60, 300) {
            let key = format!("k{}", (n * 7919 + idx) % 97);
            let _ = group.propose(put(&key, &format!("{idx}/{n}")), deadline()).await.unwrap();
        }
    };
    cluster.run_clients(3, write).await;
    wait_settled(&cluster).await;
    let mut digests = Vec::new();
    for idx in 0..3 {
        let parts = &cluster.group(idx).parts;
        parts.digests.compare_once().await;
        assert_eq!(cluster.group(idx).damage(), None);
        let view = parts.core.views.latest();
        let origin = parts.transfers.origin;
        let digest = tokio::task::spawn_blocking(move || {
            view.scrub().unwrap();
            (view.applied(), view.digest(), view.full_digest(origin).unwrap())
        });
        digests.push(digest.await.unwrap());
    }
    assert_eq!(digests[0], digests[1]);
    assert_eq!(digests[0], digests[2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn new_member_gets_a_snapshot() {
    let (mut cluster, leader, _) = TestCluster::with_stable_leader().await;
    let written = cluster.put_many(100).await;
    let purged = purge(cluster.group(leader)).await;
    let joiner = cluster.add_blank().await;
    cluster.change(leader, MemberChange::AddLearner(cluster.learner(joiner))).await;
    wait_applied(&cluster, joiner, Some(purged)).await;
    assert_eq!(wait_received(&cluster, joiner).await, 1);
    let id = cluster.members[joiner].id;
    cluster.change(leader, MemberChange::Promote { id }).await;
    cluster.wait_ready(joiner).await;
    cluster.assert_contains(&written).await;
}

/// The log is purged only up to durable state, so a state machine without the purged entries is rejected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_state_machine_fails_startup() {
    let mut cluster = TestCluster::formed(1).await;
    cluster.put(0, "k", "value").await;
    purge(cluster.group(0)).await;
    cluster.stop(0).await;
    std::fs::remove_dir_all(cluster.home(0).join("sm")).unwrap();
    let error = cluster.try_start(0).await.unwrap_err().to_string();
    assert!(error.contains("replace this member"), "{error}");
}

/// A leader without a quorum suspends its heartbeats, but not its transfer. The receiver must then grant pre-votes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_frame_does_not_count_as_a_heartbeat() {
    let (mut cluster, leader, [receiver, other]) = TestCluster::with_stable_leader().await;
    let parts = &cluster.group(leader).parts;
    let address = parts.core.address_of(cluster.members[receiver].id).unwrap();
    let frame = SnapshotStream::new(parts.core.views.latest(), parts.transfers.origin)
        .unwrap()
        .next();
    let request = SnapshotRequest {
        vote: parts.core.raft.metrics().borrow_watched().vote,
        transfer_id: 1,
        sequence: 0,
        step: SnapshotStep::Frame(frame.unwrap().unwrap()),
    };
    for idx in [receiver, other, leader] {
        cluster.stop(idx).await;
    }
    cluster.start(receiver).await;

    let sender = cluster.standalone_transport(leader).await;
    let response = sender.call(&address, Lane::Snapshot, RpcMethod::Snapshot, request.encode(), deadline());
    assert_eq!(
        SnapshotResponse::decode(response.await.unwrap()).unwrap(),
        SnapshotResponse::Accepted
    );
    assert_eq!(cluster.group(receiver).status().last_heartbeat_age, None);
    let grants = |group: &Group| group.parts.core.silence.allows_pre_vote();
    cluster.wait_for(receiver, "granting pre-votes", grants).await;
}
