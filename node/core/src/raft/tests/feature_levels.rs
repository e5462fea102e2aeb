//! Tests raising a group's feature level. A member that supports one level more stands in for the next release.

use kvfleet_api::admin::Settings;

use super::{
    assert_refused,
    commands::put_tenant,
    snapshots::purge,
    test_cluster::{ELECTION_TIMEOUT, STABLE_ELECTION_TIMEOUT, TIMEOUT, TestCluster, deadline},
};
use crate::{
    raft::{Group, MemberChange, MembershipRefusal as Refusal, ProposeError, engine::types::EntryData},
    state::{Command, Level, LevelSupport, Proposal, Response},
};

/// A hold keeps a group at the floor, so the old binary must support no more than that.
const OLD: Level = Level::FLOOR;
const NEW: Level = Level(OLD.0 + 1);
const OLD_BINARY: LevelSupport = LevelSupport { highest: OLD, hold: false };
const NEW_BINARY: LevelSupport = LevelSupport { highest: NEW, hold: false };
const HOLDING: LevelSupport = LevelSupport { highest: NEW, hold: true };

fn expected_level_error() -> String {
    format!("this data is of feature level {NEW}, this program knows up to {OLD}: run kvnode of a version that knows level {NEW}")
}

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
        assert!(level(cluster.group(leader)) <= OLD, "the level rose although {reason}");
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
async fn force_raise_to(cluster: &TestCluster, leader: usize, level: Level) {
    let command = Command::RaiseLevel { level };
    let proposal = Proposal { time_ms: 1, command };
    let written = cluster
        .group(leader)
        .parts
        .core
        .raft
        .client_write(EntryData(proposal.encode()))
        .await;
    assert_eq!(written.unwrap().data.0, [Response::Level(level)]);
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
async fn new_group_reaches_the_floor_despite_holds_and_an_absent_member() {
    let mut cluster = TestCluster::blank_with([HOLDING; 3], ELECTION_TIMEOUT).await;
    cluster.stop(2).await;
    cluster.group(0).initialize(cluster.addresses()).await.unwrap();

    // This command arrives before the first raise, and waits for the floor.
    set_hold(&cluster, false).await;
    assert_eq!(level(cluster.group(0)), Level::FLOOR);

    cluster.start_ready(2).await;
    wait_for_level(&cluster, Level::FLOOR).await;
}

/// While the test holds its lock, the leader raises nothing, like one of the previous release whose level is held.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn member_below_the_floor_is_not_ready_and_proposes_nothing() {
    let cluster = TestCluster::blank_with([OLD_BINARY; 3], STABLE_ELECTION_TIMEOUT).await;
    cluster.disable_election_timers(&[1, 2]);
    let lock = cluster.group(0).parts.changes.level_lock.lock().await;
    cluster.group(0).initialize(cluster.addresses()).await.unwrap();
    let follower = cluster.group(1);
    cluster.wait_for(1, "led", |group| group.status().leader.is_some()).await;
    let below = Level(Level::FLOOR.0 - 1);
    for next in 2..=below.0 {
        force_raise_to(&cluster, 0, Level(next)).await;
    }
    cluster
        .wait_for(1, "one level below the floor", |group| level(group) == below)
        .await;

    let reason = follower.readiness().err().unwrap_or_default();
    assert!(reason.contains("at feature level 9, and serves only from level 10"), "{reason}");
    assert!(reason.contains("run release 0.7.0 on every member"), "{reason}");
    let soon = tokio::time::Instant::now() + TIMEOUT / 100;
    let refusal = ProposeError::NotYetSupported {
        needs: Level::FLOOR,
        level: below,
    };
    assert_eq!(follower.propose(put_tenant("t", 1), soon).await, Err(refusal));

    drop(lock);
    cluster.wait_for(1, "ready", Group::is_ready).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn level_rises_when_all_members_support_it() {
    let mut cluster = TestCluster::stable_with([NEW_BINARY, NEW_BINARY, OLD_BINARY]).await;
    leader_other_than(&cluster, 2).await;
    wait_until_held(&cluster, &format!("m3 supports up to level {OLD}")).await;
    wait_for_level(&cluster, OLD).await;
    restart(&mut cluster, 2, NEW_BINARY).await;
    wait_for_level(&cluster, NEW).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn voter_or_settings_hold_the_level() {
    let mut cluster = TestCluster::formed_with([HOLDING, NEW_BINARY, NEW_BINARY]).await;
    wait_until_held(&cluster, "m1 was started with --hold-level").await;
    set_hold(&cluster, true).await;
    restart(&mut cluster, 0, NEW_BINARY).await;
    wait_until_held(&cluster, "the settings hold it (holdLevel)").await;
    wait_for_level(&cluster, OLD).await;
    set_hold(&cluster, false).await;
    wait_for_level(&cluster, NEW).await;
}

/// The levels that a member reported before a rollback must not be reused.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn rolled_back_member_is_queried_again() {
    let mut cluster = TestCluster::formed_with([NEW_BINARY, HOLDING, NEW_BINARY]).await;
    // After this, the leader has seen every member support the next level.
    wait_until_held(&cluster, "m2 was started with --hold-level").await;
    leader_other_than(&cluster, 2).await;
    restart(&mut cluster, 2, OLD_BINARY).await;
    leader_other_than(&cluster, 2).await;
    restart(&mut cluster, 1, NEW_BINARY).await;
    leader_other_than(&cluster, 2).await;
    wait_until_held(&cluster, &format!("m3 supports up to level {OLD}")).await;
    wait_for_level(&cluster, OLD).await;
    cluster.put(2, "k", "v").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn learner_that_lacks_the_level_is_refused() {
    let mut cluster = TestCluster::formed_with([NEW_BINARY]).await;
    wait_for_level(&cluster, NEW).await;
    let idx = cluster.add_blank_with(OLD_BINARY).await;
    let result = cluster
        .group(0)
        .change_members(MemberChange::AddLearner(cluster.learner(idx)), deadline())
        .await;
    let message = format!(
        "supports levels {} to {OLD}: start it with a kvnode that supports level {NEW}",
        Level::FLOOR
    );
    assert_refused(result, Refusal::LevelUnknown, &[message.as_str()]);
    assert_eq!(cluster.group(0).status().members.len(), 1);
    cluster.stop(idx).await;
    cluster.members[idx].levels = NEW_BINARY;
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
    force_raise_to(&cluster, leader, NEW).await;
    let reason = tokio::time::timeout(TIMEOUT, cluster.group(2).failed()).await.unwrap();
    assert_eq!(level_error(&cluster, 2), Some(expected_level_error()), "{reason}");
    assert_eq!(level(cluster.group(2)), OLD);
    cluster.put(leader, "meanwhile", "v").await;
    cluster.stop(2).await;
    match cluster.try_start(2).await {
        Err(error) => assert_eq!(error.to_string(), expected_level_error()),
        Ok(()) => {
            tokio::time::timeout(TIMEOUT, cluster.group(2).failed()).await.unwrap();
            assert_eq!(level_error(&cluster, 2), Some(expected_level_error()));
            cluster.stop(2).await;
        }
    }
    cluster.members[2].levels = NEW_BINARY;
    cluster.start(2).await;
    wait_for_level(&cluster, NEW).await;
    for key in ["before", "meanwhile"] {
        assert_eq!(cluster.get(2, key).await.as_deref(), Some("v"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn member_rejects_snapshot_of_unsupported_level() {
    let mut cluster = TestCluster::stable_with([HOLDING, HOLDING, OLD_BINARY]).await;
    let leader = leader_other_than(&cluster, 2).await;
    cluster.stop(2).await;
    force_raise_to(&cluster, leader, NEW).await;
    cluster.put(leader, "k", "v").await;
    purge(cluster.group(leader)).await;
    cluster.start(2).await;
    let reason = tokio::time::timeout(TIMEOUT, cluster.group(2).failed()).await.unwrap();
    assert_eq!(reason, expected_level_error());
    assert_eq!((level(cluster.group(2)), cluster.group(2).snapshot_counters().received), (OLD, 0));
    restart(&mut cluster, 2, NEW_BINARY).await;
    wait_for_level(&cluster, NEW).await;
    assert_eq!(cluster.get(2, "k").await.as_deref(), Some("v"));
}
