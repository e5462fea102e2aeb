//! Tests raising a group's feature level.

use kvfleet_api::admin::Settings;

use super::{
    assert_refused,
    snapshots::purge,
    test_cluster::{TIMEOUT, TestCluster, deadline},
};
use crate::{
    raft::{Group, MemberChange, MembershipRefusal as Refusal, engine::types::EntryData},
    state::{Command, Level, LevelSupport, Proposal, Response},
};

const OLD_BINARY: LevelSupport = LevelSupport {
    highest: Level::FIRST,
    hold: false,
};
const HOLDING: LevelSupport = LevelSupport {
    hold: true,
    ..LevelSupport::ALL
};
const LEVEL_ERROR: &str = "this data is of feature level 2, this program knows up to 1: run kvnode of a version that knows level 2";

fn level(group: &Group) -> Level {
    group.parts.core.views.latest().level()
}

async fn restart(cluster: &mut TestCluster, idx: usize, levels: LevelSupport) {
    cluster.stop(idx).await;
    cluster.members[idx].levels = levels;
    cluster.start_ready(idx).await;
}

fn level_error(cluster: &TestCluster, idx: usize) -> Option<String> {
    cluster.group(idx).level_error().map(|error| error.to_string())
}

async fn wait_for_level(cluster: &TestCluster, expected: Level) {
    for idx in cluster.running() {
        cluster.wait_for(idx, "at the level", |group| level(group) == expected).await;
    }
}

/// Waits until the leader reports `reason` as the only thing that holds the level.
async fn wait_until_held(cluster: &TestCluster, reason: &str) {
    let limit = deadline();
    loop {
        let leader = cluster.leader().await;
        let held = cluster.group(leader).level_held_by();
        assert!(level(cluster.group(leader)) <= Level(1), "the level rose although {reason}");
        if held == [reason] {
            return;
        }
        assert!(
            tokio::time::Instant::now() < limit,
            "timed out: held by {held:?} and not by {reason}"
        );
        let mut updates = cluster.group(leader).parts.level.held_by.subscribe();
        let _ = tokio::time::timeout(TIMEOUT / 100, updates.changed()).await;
    }
}

async fn set_hold(cluster: &TestCluster, hold_level: bool) {
    let settings = Settings {
        hold_level,
        ..Settings::default()
    };
    let result = cluster.group(0).propose(Command::PutSettings(settings), deadline()).await;
    assert!(matches!(result, Ok(Response::Settings(_))), "{result:?}");
}

/// Raises the level without checking that the members support it.
async fn force_raise(cluster: &TestCluster, leader: usize) {
    let command = Command::RaiseLevel { level: Level(2) };
    let proposal = Proposal { time_ms: 1, command };
    let written = cluster
        .group(leader)
        .parts
        .core
        .raft
        .client_write(EntryData(proposal.encode()))
        .await;
    assert_eq!(written.unwrap().data.0, [Response::Level(Level(2))]);
}

/// Returns the leader, after transferring leadership away from `other` if necessary.
async fn leader_other_than(cluster: &TestCluster, other: usize) -> usize {
    loop {
        let leader = cluster.leader().await;
        if leader != other {
            return leader;
        }
        // The transfer may fail while the others are still catching up.
        let _ = cluster.group(other).transfer_leadership(deadline()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn level_rises_when_all_members_support_it() {
    let mut cluster = TestCluster::stable_with([LevelSupport::ALL, LevelSupport::ALL, OLD_BINARY]).await;
    leader_other_than(&cluster, 2).await;
    wait_until_held(&cluster, "m3 supports up to level 1").await;
    wait_for_level(&cluster, Level(1)).await;
    restart(&mut cluster, 2, LevelSupport::ALL).await;
    wait_for_level(&cluster, Level::NEWEST).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn voter_or_settings_hold_the_level() {
    let mut cluster = TestCluster::formed_with([HOLDING, LevelSupport::ALL, LevelSupport::ALL]).await;
    wait_until_held(&cluster, "m1 was started with --hold-level").await;
    set_hold(&cluster, true).await;
    restart(&mut cluster, 0, LevelSupport::ALL).await;
    wait_until_held(&cluster, "the settings hold it (holdLevel)").await;
    wait_for_level(&cluster, Level(1)).await;
    set_hold(&cluster, false).await;
    wait_for_level(&cluster, Level::NEWEST).await;
}

/// The levels that a member reported before a rollback must not be reused.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn rolled_back_member_is_queried_again() {
    let mut cluster = TestCluster::formed_with([LevelSupport::ALL, HOLDING, LevelSupport::ALL]).await;
    // After this, the leader has seen every member support the next level.
    wait_until_held(&cluster, "m2 was started with --hold-level").await;
    leader_other_than(&cluster, 2).await;
    restart(&mut cluster, 2, OLD_BINARY).await;
    leader_other_than(&cluster, 2).await;
    restart(&mut cluster, 1, LevelSupport::ALL).await;
    leader_other_than(&cluster, 2).await;
    wait_until_held(&cluster, "m3 supports up to level 1").await;
    wait_for_level(&cluster, Level(1)).await;
    cluster.put(2, "k", "v").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn learner_that_lacks_the_level_is_refused() {
    let mut cluster = TestCluster::formed(1).await;
    wait_for_level(&cluster, Level::NEWEST).await;
    let idx = cluster.add_blank_with(OLD_BINARY).await;
    let result = cluster
        .group(0)
        .change_members(MemberChange::AddLearner(cluster.learner(idx)), deadline())
        .await;
    let message = format!(
        "supports levels 1 to 1: start it with a kvnode that supports level {}",
        Level::NEWEST
    );
    assert_refused(result, Refusal::LevelUnknown, &[&message]);
    assert_eq!(cluster.group(0).status().members.len(), 1);
    cluster.stop(idx).await;
    cluster.members[idx].levels = LevelSupport::ALL;
    cluster.start(idx).await;
    cluster.change(0, MemberChange::AddLearner(cluster.learner(idx))).await;
}

/// The member stops before it modifies a row, fails the same way after a restart, and recovers with a newer binary.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn member_stops_when_group_exceeds_its_level() {
    let mut cluster = TestCluster::stable_with([HOLDING, HOLDING, OLD_BINARY]).await;
    let leader = leader_other_than(&cluster, 2).await;
    let revision = cluster.put(leader, "before", "v").await;
    cluster.group(2).wait_revision(revision, deadline()).await.unwrap();
    force_raise(&cluster, leader).await;
    let reason = tokio::time::timeout(TIMEOUT, cluster.group(2).failed()).await.unwrap();
    assert_eq!(level_error(&cluster, 2).as_deref(), Some(LEVEL_ERROR), "{reason}");
    assert_eq!(level(cluster.group(2)), Level(1));
    cluster.put(leader, "meanwhile", "v").await;
    cluster.stop(2).await;
    match cluster.try_start(2).await {
        Err(error) => assert_eq!(error.to_string(), LEVEL_ERROR),
        Ok(()) => {
            tokio::time::timeout(TIMEOUT, cluster.group(2).failed()).await.unwrap();
            assert_eq!(level_error(&cluster, 2).as_deref(), Some(LEVEL_ERROR));
            cluster.stop(2).await;
        }
    }
    cluster.members[2].levels = LevelSupport::ALL;
    cluster.start(2).await;
    wait_for_level(&cluster, Level(2)).await;
    for key in ["before", "meanwhile"] {
        assert_eq!(cluster.get(2, key).await.as_deref(), Some("v"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn member_rejects_snapshot_of_unsupported_level() {
    let mut cluster = TestCluster::stable_with([HOLDING, HOLDING, OLD_BINARY]).await;
    let leader = leader_other_than(&cluster, 2).await;
    cluster.stop(2).await;
    force_raise(&cluster, leader).await;
    cluster.put(leader, "k", "v").await;
    purge(cluster.group(leader)).await;
    cluster.start(2).await;
    let reason = tokio::time::timeout(TIMEOUT, cluster.group(2).failed()).await.unwrap();
    assert_eq!(reason, LEVEL_ERROR);
    assert_eq!(
        (level(cluster.group(2)), cluster.group(2).snapshot_counters().received),
        (Level(1), 0)
    );
    restart(&mut cluster, 2, LevelSupport::ALL).await;
    wait_for_level(&cluster, Level(2)).await;
    assert_eq!(cluster.get(2, "k").await.as_deref(), Some("v"));
}
