//! Tests disks that are full, hung or failing, and skewed clocks.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::admin::{Role, Settings};
use tokio::time::Instant;

use super::{
    commands::{delete, put, put_tenant},
    faulty_disk::DiskMode,
    test_cluster::{TIMEOUT, TestCluster, deadline, get},
};
use crate::{
    raft::{Group, ProposeError},
    state::{Command, DeleteResult, Exemption, LongWriteStep, OpResponse, Response, Slice, Write},
};

impl TestCluster {
    pub(super) fn set_free_space(&self, idx: usize, bytes: u64) {
        self.transport(idx).disk_space().set_local_free(bytes);
    }

    /// Proposes until `accept` holds for the result. Members check their disks only ten times a second.
    pub(super) async fn propose_until(&self, idx: usize, command: Command, accept: impl Fn(&Result<Response, ProposeError>) -> bool) {
        let limit = deadline();
        loop {
            let attempt_deadline = Instant::now() + Duration::from_secs(5);
            let result = self.group(idx).propose(command.clone(), attempt_deadline).await;
            if accept(&result) {
                return;
            }
            assert!(Instant::now() < limit, "timed out: through {idx}: {result:?}");
            tokio::task::yield_now().await;
        }
    }

    fn set_all_disks(&self, mode: DiskMode) {
        (0..self.members.len()).for_each(|idx| self.faults(idx).set(mode));
    }

    async fn wait_for_other_leader(&self, old: usize) -> usize {
        let limit = deadline();
        loop {
            let leads = |idx: &usize| *idx != old && self.group(*idx).status().role == Some(Role::Primary);
            if let Some(idx) = self.running().into_iter().find(leads) {
                return idx;
            }
            assert!(
                Instant::now() < limit,
                "timed out: member {old} still leads: {:?}",
                self.group(old).status()
            );
            let _ = tokio::time::timeout(Duration::from_millis(10), self.group(old).watch().changed()).await;
        }
    }
}

fn is_no_space(result: &Result<Response, ProposeError>) -> bool {
    *result == Err(ProposeError::NoSpace)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_without_space_rejects_only_writes_that_add_data() {
    let (cluster, leader, others) = TestCluster::with_stable_leader().await;
    cluster.put(leader, "k", "v").await;

    cluster.set_free_space(others[0], 0);
    cluster.put(leader, "one follower short", "v").await;
    cluster.set_free_space(others[1], 0);
    for idx in 0..3 {
        cluster.propose_until(idx, put("new", "v"), is_no_space).await;
    }
    let group = cluster.group(others[0]);
    assert_eq!(group.propose(put_tenant("second", 1), deadline()).await, Err(ProposeError::NoSpace));
    let changed = group.propose(put_tenant("t", 2), deadline()).await;
    assert!(
        matches!(changed, Ok(Response::Tenant(_))),
        "an existing tenant can be reconfigured: {changed:?}"
    );
    let settings = Command::PutSettings(Settings::default());
    assert!(cluster.group(leader).propose(settings, deadline()).await.is_ok());
    assert_eq!(cluster.get(others[1], "k").await.as_deref(), Some("v"), "reads still work");
    let deleted = group.propose(delete("k"), deadline()).await.unwrap();
    assert!(
        matches!(
            deleted.single_result(),
            Some(OpResponse::Delete(DeleteResult { revision: Some(_) }))
        ),
        "{deleted:?}"
    );
    assert_eq!(cluster.leader().await, leader, "leadership does not move");

    cluster.set_free_space(others[0], 1 << 30);
    cluster.propose_until(others[1], put("k", "again"), Result::is_ok).await;
    assert_eq!(cluster.get(leader, "k").await.as_deref(), Some("again"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_space_adds_no_data_before_its_next_check() {
    let (cluster, leader, _) = TestCluster::with_stable_leader().await;
    let group = cluster.group(leader);
    for round in 0..3 {
        (0..3).for_each(|idx| cluster.set_free_space(idx, 0));
        let result = group.propose(put("new", "v"), deadline()).await;
        assert_eq!(result, Err(ProposeError::NoSpace), "the write of round {round} used the reserve");

        (0..3).for_each(|idx| cluster.set_free_space(idx, 1 << 40));
        cluster.propose_until(leader, put("k", "v"), Result::is_ok).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_member_without_space_transfers_leadership() {
    let (cluster, leader, _) = TestCluster::with_stable_leader().await;
    cluster.set_free_space(leader, 0);
    let next = cluster.wait_for_other_leader(leader).await;
    cluster.put(leader, "through the full member", "v").await;
    assert_eq!(cluster.leader().await, next, "leadership does not move again");
}

/// Returns a write that replaces a value of 100 kB, and adds no data.
fn rewrite() -> Command {
    let Command::Write(write) = put("k", &"v".repeat(100_000)) else {
        unreachable!()
    };
    Command::Write(Write {
        exemption: Exemption::Shrinks,
        ..write
    })
}

fn set_usable_space(cluster: &TestCluster, members: &[usize], bytes: u64) {
    for idx in members {
        cluster.transport(*idx).disk_space().set_local_usable(bytes);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_that_replaces_data_needs_usable_space_on_a_quorum() {
    let (cluster, leader, others) = TestCluster::with_stable_leader().await;
    others.iter().for_each(|idx| cluster.set_free_space(*idx, 0));
    set_usable_space(&cluster, &others, 399_000);
    cluster.propose_until(leader, rewrite(), is_no_space).await;
    assert!(cluster.group(leader).propose(delete("k"), deadline()).await.is_ok());

    set_usable_space(&cluster, &others[..1], 401_000);
    cluster.propose_until(leader, rewrite(), Result::is_ok).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealed_long_write_keeps_the_space_that_it_needs() {
    let (cluster, leader, _) = TestCluster::with_stable_leader().await;
    let group = cluster.group(leader);
    let Command::Write(write) = rewrite() else { unreachable!() };
    cluster.propose_until(leader, rewrite(), Result::is_ok).await;

    // A short write of this size would fit, but not beside the journal.
    set_usable_space(&cluster, &[leader], 450_000);
    let limit = deadline();
    while group.check_long_write_space(&write).is_ok() {
        assert!(Instant::now() < limit, "timed out: the long write may begin");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let _turn = group.long_write_turn().await.unwrap();
    let tenant = write.tenant;
    let step = |step| Command::LongWrite { tenant, id: 1, step };
    let stage = LongWriteStep::Stage {
        number: 0,
        slice: Slice {
            operations: write.operations,
            pages: Vec::new(),
        },
        may_grow: false,
    };
    for command in [LongWriteStep::Begin, stage, LongWriteStep::Seal { notifications: None }].map(step) {
        assert!(matches!(group.propose(command, deadline()).await, Ok(Response::Written { .. })));
    }
    assert_eq!(group.propose(rewrite(), deadline()).await, Err(ProposeError::NoSpace));
    assert!(group.propose(step(LongWriteStep::Finish), deadline()).await.is_ok());
    assert!(group.propose(rewrite(), deadline()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_full_disk_hands_over_to_members_at_their_reserve() {
    let (cluster, leader, others) = TestCluster::with_stable_leader().await;
    cluster.put(leader, "k", "v").await;
    others.iter().for_each(|idx| cluster.set_free_space(*idx, 0));
    set_usable_space(&cluster, &others, 0);
    cluster.propose_until(leader, put("new", "v"), is_no_space).await;

    cluster.faults(leader).set(DiskMode::Full);
    cluster.propose_until(others[0], delete("absent"), Result::is_ok).await;
    let next = cluster.wait_for_other_leader(leader).await;
    cluster.propose_until(next, delete("k"), Result::is_ok).await;
    cluster.faults(leader).set(DiskMode::Healthy);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_log_acknowledges_nothing_and_recovers() {
    let (cluster, leader, _) = TestCluster::with_leader().await;
    let mut written = BTreeMap::from([("before".to_owned(), "v".to_owned())]);
    cluster.put(leader, "before", "v").await;
    cluster.set_all_disks(DiskMode::Full);
    // The first write that hits the full disk blocks. Later writes are rejected instead of queued.
    let in_flight = cluster.group(leader).clone();
    let far_deadline = Instant::now() + Duration::from_secs(300);
    let in_flight = tokio::spawn(async move { in_flight.propose(put("under way", "v"), far_deadline).await });
    for idx in 0..3 {
        cluster.propose_until(idx, put("refused", "v"), is_no_space).await;
        cluster.propose_until(idx, delete("refused"), is_no_space).await;
    }
    if in_flight.is_finished() {
        let early = in_flight.await.unwrap();
        assert!(early.is_err(), "nothing is acknowledged without the disk: {early:?}");
    }
    let local = cluster.group(leader).local_read().unwrap();
    assert_eq!(get(local, "before").await.as_deref(), Some("v"), "reads still work");
    cluster.set_all_disks(DiskMode::Healthy);
    for idx in 0..3 {
        let key = format!("after {idx}");
        cluster.propose_until(idx, put(&key, "v"), Result::is_ok).await;
        written.insert(key, "v".to_owned());
    }
    cluster.assert_contains(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_hung_disk_transfers_leadership_and_is_not_ready() {
    let (cluster, leader, _) = TestCluster::with_leader().await;
    cluster.put(leader, "before", "v").await;
    cluster.faults(leader).set(DiskMode::Hung);
    let hung = Instant::now();
    // A stall is detected only while a write is pending.
    let in_flight = cluster.group(leader).clone();
    let in_flight = tokio::spawn(async move { in_flight.propose(put("under way", "v"), deadline()).await });
    cluster.wait_for_other_leader(leader).await;
    let moved = hung.elapsed();
    cluster.put((leader + 1) % 3, "after", "v").await;
    println!("leadership moved after {moved:?}, writes resumed after {:?}", hung.elapsed());
    cluster.wait_for(leader, "not ready", |group| !group.is_ready()).await;
    let reason = cluster.group(leader).readiness().unwrap_err();
    assert!(reason.contains("the log has waited") && reason.contains("for the disk"), "{reason}");
    assert!(cluster.group(leader).stall().is_some());

    cluster.faults(leader).set(DiskMode::Healthy);
    cluster.wait_for(leader, "ready again", Group::is_ready).await;
    assert!(
        cluster
            .group(leader)
            .stall()
            .is_none_or(|stall| stall.duration < Duration::from_secs(1))
    );
    let mut written = BTreeMap::from([("before", "v"), ("after", "v")].map(|(key, value)| (key.to_owned(), value.to_owned())));
    if in_flight.await.unwrap().is_ok() {
        written.insert("under way".to_owned(), "v".to_owned());
    }
    cluster.assert_contains(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_stay_ready_when_all_disks_hang() {
    let (cluster, leader, _) = TestCluster::with_leader().await;
    cluster.put(leader, "before", "v").await;
    for idx in 0..3 {
        cluster.wait_for(idx, "ready", Group::is_ready).await;
    }
    cluster.set_all_disks(DiskMode::Hung);
    let in_flight = cluster.group(leader).clone();
    let in_flight = tokio::spawn(async move { in_flight.propose(put("under way", "v"), deadline()).await });
    let has_waited = |group: &Group| group.stall().is_some_and(|stall| stall.duration > Duration::from_secs(2));
    for idx in 0..3 {
        cluster.wait_for(idx, "stalled", has_waited).await;
    }
    let statuses = [0, 1, 2].map(|idx| (cluster.group(idx).readiness(), cluster.group(idx).isolated_stall(Duration::ZERO)));
    cluster.set_all_disks(DiskMode::Healthy);
    assert!(statuses.iter().all(|statuses| *statuses == (Ok(()), None)), "{statuses:?}");
    drop(in_flight.await.unwrap());
    cluster.propose_until(leader, put("after", "v"), Result::is_ok).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_cannot_write_is_not_reported_as_responding() {
    let check = async |mode| {
        let (cluster, leader, [follower, _]) = TestCluster::with_stable_leader().await;
        let is_silent = |group: &Group| {
            let mut members = group.member_statuses().into_iter();
            members.any(|member| member.id == cluster.members[follower].id && member.heard_ms > Some(1_000))
        };
        cluster.wait_ready(follower).await;
        cluster.faults(follower).set(mode);
        cluster.put(leader, "k", "v").await;
        cluster.wait_for(leader, "aware of the blocked log", is_silent).await;
        cluster.faults(follower).set(DiskMode::Healthy);
        cluster.wait_for(leader, "in contact again", |group| !is_silent(group)).await;
    };
    futures::future::join_all([check(DiskMode::Hung), check(DiskMode::Full)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_flush_stops_the_member() {
    let (mut cluster, leader, _) = TestCluster::with_leader().await;
    cluster.put(leader, "before", "v").await;
    cluster.faults(leader).set(DiskMode::Failing);
    let group = cluster.group(leader).clone();
    let in_flight = tokio::spawn(async move { group.propose(put("under way", "v"), deadline()).await });
    let reason = tokio::time::timeout(TIMEOUT, cluster.group(leader).failed()).await.unwrap();
    // The error comes from the log itself or from the apply thread that waits for it, whichever notices first.
    assert!(
        reason.contains("input/output error") || reason.contains("the log has failed"),
        "{reason}"
    );
    assert!(!cluster.group(leader).is_ready());
    let _ = in_flight.await.unwrap();
    assert!(cluster.try_stop(leader).await.is_err(), "it had failed");
    let next = cluster.leader().await;
    cluster.put(next, "after", "v").await;
    assert_eq!(cluster.get(next, "before").await.as_deref(), Some("v"));
}

/// A member with a skewed clock must not assign the timestamps that expiry depends on, and leadership must not keep moving because of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skewed_leader_transfers_once_to_member_with_correct_clock() {
    let (cluster, leader, others) = TestCluster::with_stable_leader().await;
    let started = Instant::now();
    // One follower is skewed too, so it is not eligible as successor.
    cluster.transport(leader).clock().set_offset(-5_000);
    cluster.transport(others[0]).clock().set_offset(4_000);
    let is_skewed = |group: &Group| group.status().clock_skew_ms < -1_000;
    cluster.wait_for(leader, "skewed by seconds", is_skewed).await;
    let next = cluster.wait_for_other_leader(leader).await;
    let elapsed = started.elapsed();
    println!("leadership moved after {elapsed:?}");
    assert_eq!(next, others[1]);
    assert!(
        elapsed >= Duration::from_secs(2),
        "brief skew must not cause a transfer: {elapsed:?}"
    );
    let reports_both = |group: &Group| {
        let skews = group.member_statuses().into_iter().filter_map(|member| member.clock_skew_ms);
        skews.filter(|skew| skew.abs() > 3_000).count() == 2
    };
    cluster.wait_for(next, "reporting both skewed clocks", reports_both).await;
    let term = cluster.group(next).status().term;
    cluster.put_many(50).await;
    assert_eq!((cluster.leader().await, cluster.group(next).status().term), (next, term));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skewed_leader_transfers_when_a_successor_becomes_available() {
    let (cluster, leader, [skewed, successor]) = TestCluster::with_stable_leader().await;
    cluster.wait_ready(successor).await;
    cluster.faults(successor).set(DiskMode::Hung);
    cluster.put(leader, "k", "v").await;
    let id = cluster.members[successor].id;
    let is_stalled = |group: &Group| group.parts.core.transport.disk_space().is_stalled(id);
    cluster.wait_for(leader, "aware of the stalled disk", is_stalled).await;

    // The leader wants to transfer after 3 s of skew.
    cluster.transport(leader).clock().set_offset(-5_000);
    cluster.transport(skewed).clock().set_offset(4_000);
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(cluster.group(leader).status().role, Some(Role::Primary));

    cluster.faults(successor).set(DiskMode::Healthy);
    let next = tokio::time::timeout(Duration::from_secs(25), cluster.wait_for_other_leader(leader)).await;
    assert_eq!(next, Ok(successor), "the delay of 30 s applies only after a transfer");
    cluster.put(leader, "k", "again").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn member_recovers_from_a_stall_of_more_than_an_hour() {
    let cluster = TestCluster::formed(1).await;
    let group = cluster.group(0);
    let (resume, stalled) = tokio::sync::oneshot::channel::<()>();
    let raft = &group.parts.core.raft;
    let stall = raft.external_state_machine_request(|_| Box::pin(async { stalled.await.unwrap() }));
    stall.await.unwrap();
    // The first entry waits in the state machine's queue, and the second finds it full.
    let write = |key| group.propose(put(key, "v"), Instant::now() + Duration::from_millis(500));
    assert!(write("first").await.is_err());
    let enqueue = || raft.external_state_machine_request(|_| Box::pin(async {}));
    while tokio::time::timeout(Duration::from_millis(200), enqueue()).await.is_ok() {}
    assert!(write("second").await.is_err());

    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(75 * 60)).await;
    tokio::time::resume();
    resume.send(()).unwrap();
    let responds = tokio::time::timeout(TIMEOUT, raft.with_raft_state(|_| ())).await.is_ok();
    assert!(responds, "openraft and the state machine wait for each other");
    cluster.propose_until(0, put("after", "v"), Result::is_ok).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn formation_succeeds_only_after_its_flush() {
    for mode in [DiskMode::Healthy, DiskMode::Failing] {
        let cluster = TestCluster::blank(1).await;
        cluster.faults(0).set(DiskMode::Hung);
        let mut forming = std::pin::pin!(cluster.group(0).initialize(cluster.addresses()));
        let early = tokio::time::timeout(Duration::from_millis(300), &mut forming).await;
        let retry = tokio::time::timeout(Duration::from_millis(300), cluster.group(0).initialize(cluster.addresses())).await;
        cluster.faults(0).set(mode);
        assert!(early.is_err(), "responded before the flush: {early:?}");
        assert_ne!(retry, Ok(Ok(())), "a retry succeeded before the flush");
        let result = tokio::time::timeout(TIMEOUT, forming).await.unwrap();
        assert_eq!(result.is_ok(), mode == DiskMode::Healthy, "{mode:?}: {result:?}");
    }
}
