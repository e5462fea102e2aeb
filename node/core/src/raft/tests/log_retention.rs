//! Tests how much log the members retain while others are healthy, offline or slow.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::admin::MemberInfo;

use super::{
    assert_refused,
    commands::put,
    faulty_disk::DiskMode,
    snapshots::wait_received,
    test_cluster::{TIMEOUT, TestCluster, deadline, is_put},
    workload::Workload,
};
use crate::{
    log::LogSize,
    raft::{Group, MemberChange, MembershipRefusal as Refusal, maintenance::purge_log::PurgePolicy},
    time_limit,
};

const KIB: u64 = 1 << 10;
const VALUE_BYTES: u64 = 64 * KIB;

fn value(bytes: u64, tag: u64) -> String {
    let mut text = format!("{tag}:");
    text.push_str(&"v".repeat(usize::try_from(bytes).unwrap() - text.len()));
    text
}

/// Sets the purge policy on every running member.
fn set_purge_policy(cluster: &TestCluster, policy: PurgePolicy) {
    for idx in cluster.running() {
        cluster.group(idx).parts.retention.set_policy(policy);
    }
}

fn log_size(cluster: &TestCluster, idx: usize) -> LogSize {
    cluster.log_metrics(idx).size
}

async fn wait_log_below(cluster: &TestCluster, idx: usize, bytes: u64) {
    let is_short = |group: &Group| group.parts.core.wal.metrics().size.bytes < bytes;
    cluster.wait_for(idx, "below the log size limit", is_short).await;
}

/// Waits until these members have flushed their state up to the leader's last entry.
async fn wait_flushed(cluster: &TestCluster, leader: usize, members: &[usize]) {
    let last = cluster.group(leader).status().last_log_index;
    for idx in members {
        cluster
            .wait_for(*idx, "flushed", |group| group.snapshot_counters().durable_index >= last)
            .await;
    }
}

/// Returns a policy that retains up to `bytes` of log for lagging members.
fn retain_up_to(bytes: u64) -> PurgePolicy {
    let entries = u64::MAX;
    PurgePolicy::with_max_held(LogSize { entries, bytes })
}

/// Overwrites one key, once per tag.
async fn overwrite(cluster: &TestCluster, via: usize, tags: std::ops::Range<u64>) {
    for tag in tags {
        cluster.put(via, "k", &value(VALUE_BYTES, tag)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn log_stays_small_when_one_key_is_overwritten() {
    let mut cluster = TestCluster::formed(3).await;
    set_purge_policy(&cluster, PurgePolicy::FAST);
    overwrite(&cluster, 0, 0..200).await;
    // The log shrinks even without further writes. The last entry is kept.
    for idx in 0..3 {
        wait_log_below(&cluster, idx, 2 * VALUE_BYTES).await;
        let entries = log_size(&cluster, idx).entries;
        assert!(entries >= 1, "a log without entries would need a snapshot for every member");
        assert!(cluster.group(idx).snapshot_counters().made >= 1);
    }
    // The remaining log is enough to restart each member and to change the leader.
    for idx in 0..3 {
        cluster.stop(idx).await;
        cluster.start_ready(idx).await;
        assert_eq!(cluster.get(idx, "k").await, Some(value(VALUE_BYTES, 199)));
    }
    let received: u64 = (0..3).map(|idx| cluster.group(idx).snapshot_counters().received).sum();
    assert_eq!(received, 0, "no member needed a snapshot");
}

/// Every member retains the entries that an offline follower is missing, with no fixed limit on their number.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn offline_follower_needs_no_snapshot_after_leader_change() {
    let writes: u64 = kvfleet_harness::cases::by_size(2_000, 12_000);
    let (mut cluster, leader, [offline, _]) = TestCluster::with_stable_leader().await;
    set_purge_policy(&cluster, PurgePolicy::FAST);
    cluster.stop(offline).await;
    let before = cluster.group(leader).status().last_log_index.unwrap();
    let writers = (0..50).map(|writer| {
        let group = cluster.group(leader).clone();
        tokio::spawn(async move {
            for n in 0..writes / 50 {
                let result = group.propose(put(&format!("{writer}/{n}"), "v"), deadline()).await;
                assert!(is_put(&result), "{result:?}");
            }
        })
    });
    futures::future::join_all(writers).await.into_iter().for_each(Result::unwrap);
    // Many writes share an entry.
    let entries = cluster.group(leader).status().last_log_index.unwrap() - before;
    wait_flushed(&cluster, leader, &cluster.running()).await;
    for idx in cluster.running() {
        assert!(
            log_size(&cluster, idx).entries >= entries,
            "member {idx} holds {:?}",
            log_size(&cluster, idx)
        );
    }
    cluster.group(leader).transfer_leadership(deadline()).await.unwrap();
    cluster.start_ready(offline).await;
    let written: BTreeMap<_, _> = (0..50)
        .flat_map(|writer| (0..writes / 50).map(move |n| (format!("{writer}/{n}"), "v".to_owned())))
        .collect();
    cluster.assert_contains(&written).await;
    for idx in 0..3 {
        let snapshots = cluster.group(idx).snapshot_counters();
        assert_eq!((snapshots.sent, snapshots.received), (0, 0), "member {idx}");
    }
    // Once the follower has caught up, the entries can be purged.
    set_purge_policy(&cluster, PurgePolicy::FAST);
    for idx in cluster.running() {
        let is_short = |group: &Group| group.parts.core.wal.metrics().size.entries < entries / 2;
        cluster.wait_for(idx, "below the log size limit", is_short).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn log_retained_for_offline_member_is_bounded() {
    let (mut cluster, leader, [offline, _]) = TestCluster::with_stable_leader().await;
    set_purge_policy(&cluster, retain_up_to(8 * VALUE_BYTES));
    cluster.stop(offline).await;
    overwrite(&cluster, leader, 0..6).await;
    wait_flushed(&cluster, leader, &[leader]).await;
    assert!(
        log_size(&cluster, leader).bytes >= 6 * VALUE_BYTES,
        "{:?}",
        log_size(&cluster, leader)
    );
    overwrite(&cluster, leader, 6..20).await;
    for idx in cluster.running() {
        wait_log_below(&cluster, idx, 2 * VALUE_BYTES).await;
    }
    cluster.start_ready(offline).await;
    assert_eq!(wait_received(&cluster, offline).await, 1);
    assert_eq!(cluster.get(offline, "k").await, Some(value(VALUE_BYTES, 19)));
}

/// openraft does not purge entries that one of the leader's append streams has not passed.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn slow_follower_does_not_block_leader_purge() {
    let (cluster, leader, [slow, _]) = TestCluster::with_stable_leader().await;
    cluster.faults(slow).set(DiskMode::Slow);
    set_purge_policy(&cluster, retain_up_to(16 * VALUE_BYTES));
    let targets = [0, 1, 2, 3].map(|writer| (cluster.group(leader).clone(), writer));
    let writers = Workload::start(targets, |(group, writer), number| async move {
        let value = value(VALUE_BYTES, number as u64 * 4 + writer);
        let result = group.propose(put(&format!("k{writer}"), &value), deadline()).await;
        assert!(is_put(&result), "{result:?}");
    });
    writers.wait_for_more(32).await;
    // The disk is still slow, and the writers are still running.
    wait_log_below(&cluster, leader, 24 * VALUE_BYTES).await;
    writers.finish().await;
    cluster.faults(slow).set(DiskMode::Healthy);
    let last = cluster.group(leader).status().last_log_index;
    cluster
        .wait_for(slow, "caught up", |group| group.status().applied_index >= last)
        .await;
    wait_received(&cluster, slow).await;
    for writer in 0..4 {
        let key = format!("k{writer}");
        assert_eq!(cluster.get(slow, &key).await, cluster.get(leader, &key).await);
    }
}

/// Otherwise, under steady load, the entries after each snapshot would be purged before the receiver could get them.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn log_after_in_flight_snapshot_is_retained() {
    let (mut cluster, leader, [offline, _]) = TestCluster::with_stable_leader().await;
    set_purge_policy(&cluster, retain_up_to(8 * VALUE_BYTES));
    cluster.stop(offline).await;
    overwrite(&cluster, leader, 0..20).await;
    wait_log_below(&cluster, leader, 2 * VALUE_BYTES).await;
    let from = cluster.group(leader).status().applied_index.unwrap() + 1;
    let sender = cluster.group(leader).clone();
    let sending = sender.parts.transfers.pretend_to_send(cluster.members[offline].id, from).await;
    overwrite(&cluster, leader, 0..5).await;
    wait_flushed(&cluster, leader, &[leader]).await;
    let wal = &cluster.group(leader).parts.core.wal;
    assert!(wal.purged().unwrap().index < from, "the first entry after the snapshot is retained");
    // The leader may add an entry of its own, and its status may have lagged by one.
    assert!(wal.size_from(from).entries >= 5);
    drop(sending);
    cluster.start_ready(offline).await;
    wait_log_below(&cluster, leader, 2 * VALUE_BYTES).await;
}

/// Returns the leader's view of a member.
fn member_info(cluster: &TestCluster, leader: usize, idx: usize) -> MemberInfo {
    let id = cluster.members[idx].id;
    let found = cluster.group(leader).member_statuses().into_iter().find(|member| member.id == id);
    found.unwrap()
}

/// A promoted learner counts towards the quorum at once, so writes that need it would wait for those bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn learner_lagging_by_few_large_entries_is_not_promoted() {
    let mut cluster = TestCluster::stable(1).await;
    let joiner = cluster.add_blank().await;
    cluster.change(0, MemberChange::AddLearner(cluster.learner(joiner))).await;
    // The leader publishes its metrics after it responds.
    let is_listed = |group: &Group| group.member_statuses().len() == 2;
    cluster.wait_for(0, "listing the learner", is_listed).await;
    cluster
        .wait_for(0, "reporting the learner as caught up", |_| {
            member_info(&cluster, 0, joiner).caught_up
        })
        .await;

    cluster.faults(joiner).set(DiskMode::Hung);
    for n in 0..6 {
        cluster.put(0, "k", &value(1_000_000, n)).await;
    }
    let is_behind = |_: &Group| member_info(&cluster, 0, joiner).lag >= Some(6);
    cluster.wait_for(0, "reporting the learner's lag", is_behind).await;
    let info = member_info(&cluster, 0, joiner);
    assert!(!info.caught_up, "{info:?}");
    assert!((6..1_000).contains(&info.lag.unwrap()), "{info:?}");
    assert!(info.lag_bytes >= Some(6_000_000), "{info:?}");
    assert!(member_info(&cluster, 0, 0).caught_up, "the leader is caught up");
    let id = cluster.members[joiner].id;
    let result = cluster.group(0).change_members(MemberChange::Promote { id }, deadline()).await;
    assert_refused(result, Refusal::NotCaughtUp, &["KiB"]);
    cluster.faults(joiner).set(DiskMode::Healthy);
    cluster
        .wait_for(0, "reporting the learner as caught up", |_| {
            member_info(&cluster, 0, joiner).caught_up
        })
        .await;
    cluster.change(0, MemberChange::Promote { id }).await;
    let statuses = cluster.group(joiner).member_statuses();
    assert!(statuses.iter().all(|member| !member.caught_up), "only the leader reports this");
}

/// State applied by an earlier process may not be durable yet, however old it is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_is_flushed_and_purged_after_restart_without_new_entry() {
    let mut cluster = TestCluster::formed(1).await;
    overwrite(&cluster, 0, 0..50).await;
    cluster.stop(0).await;
    cluster.start_ready(0).await;
    assert_eq!(cluster.group(0).snapshot_counters().made, 0);
    assert!(log_size(&cluster, 0).bytes > 50 * VALUE_BYTES);
    set_purge_policy(&cluster, PurgePolicy::FAST);
    wait_log_below(&cluster, 0, 2 * VALUE_BYTES).await;
    assert!(cluster.group(0).snapshot_counters().made >= 1);
    let started = std::time::Instant::now();
    tokio::time::timeout(TIMEOUT, cluster.get(0, "k")).await.unwrap();
    time_limit::check("read after log compaction", started.elapsed(), Duration::from_secs(1));
}
