//! Tests adding, promoting, replacing and removing members.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kvfleet_api::admin::{MemberState, Role};
use tokio::time::Instant;

use super::{
    assert_refused,
    test_cluster::{TestCluster, deadline},
    workload::acknowledged,
};
use crate::{
    raft::{
        Group, MemberChange, MembershipError, MembershipRefusal as Refusal,
        engine::{
            encoding::decode_membership,
            types::{Member, Membership},
        },
    },
    time_limit,
};

/// Adds a learner, and retries its promotion until it has caught up.
async fn add_voter(cluster: &TestCluster, via: usize, idx: usize) {
    cluster.change(via, MemberChange::AddLearner(cluster.learner(idx))).await;
    let promote = MemberChange::Promote {
        id: cluster.members[idx].id,
    };
    let limit = deadline();
    while let Err(error) = cluster.group(via).change_members(promote.clone(), deadline()).await {
        assert!(Instant::now() < limit, "timed out: {error:?}");
        assert_refused(Err::<(), _>(error), Refusal::NotCaughtUp, &[]);
    }
}

fn voters(group: &Group) -> BTreeSet<u64> {
    let members = group.status().members;
    members.iter().filter(|member| member.voter).map(|member| member.id).collect()
}

fn ids(cluster: &TestCluster, indexes: &[usize]) -> BTreeSet<u64> {
    indexes.iter().map(|idx| cluster.members[*idx].id).collect()
}

async fn wait_for_voters(cluster: &TestCluster, idx: usize, indexes: &[usize]) {
    let expected = ids(cluster, indexes);
    cluster
        .wait_for(idx, "configured with the expected voters", |group| voters(group) == expected)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_grows_and_shrinks_under_load_without_losing_writes() {
    let mut cluster = TestCluster::stable(1).await;
    let writers = cluster.spawn_writers(&[0], "all along");
    for size in 2..=5_usize {
        let idx = cluster.add_blank().await;
        add_voter(&cluster, size % idx, idx).await;
        cluster.wait_ready(idx).await;
        wait_for_voters(&cluster, 0, &(0..size).collect::<Vec<_>>()).await;
    }
    let followers = cluster.spawn_writers(&[2, 4], "of five");
    cluster.put(3, "k", "v").await;
    let mut written = acknowledged(followers.finish().await);
    written.insert("k".to_owned(), "v".to_owned());
    for size in (1..=4_usize).rev() {
        // Remove the member with the highest index, whether or not it leads.
        let leaving = cluster.members[size].id;
        cluster.change(size - 1, MemberChange::Remove { id: leaving }).await;
        wait_for_voters(&cluster, 0, &(0..size).collect::<Vec<_>>()).await;
        cluster.stop(size).await;
    }
    written.extend(acknowledged(writers.finish().await));
    cluster.assert_contains(&written).await;
    assert_eq!(cluster.group(0).status().role, Some(Role::Primary));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_voter_is_replaced_at_the_same_address() {
    let (mut cluster, third, [lost, follower]) = TestCluster::with_stable_leader().await;
    let writers = cluster.spawn_writers(&[follower], "w");
    cluster.stop(lost).await;
    let new = cluster.add_replacement(lost).await;
    let replace = MemberChange::Replace {
        old: cluster.members[lost].id,
        new: cluster.learner(new),
    };
    // Identical concurrent requests on two members wait for the same change.
    let (one, other) = tokio::join!(
        cluster.group(follower).change_members(replace.clone(), deadline()),
        cluster.group(third).change_members(replace.clone(), deadline()),
    );
    assert_eq!((one, other), (Ok(()), Ok(())));
    assert_eq!(
        cluster.group(follower).change_members(replace, deadline()).await,
        Ok(()),
        "a repeated request succeeds"
    );
    wait_for_voters(&cluster, follower, &[follower, third, new]).await;
    cluster.wait_ready(new).await;
    cluster.assert_contains(&acknowledged(writers.finish().await)).await;

    // The new member counts towards the quorum: writes succeed with another voter down.
    cluster.stop(third).await;
    // A write that is sent to the stopped leader has an unknown outcome.
    cluster.leader().await;
    cluster.put(new, "with", "two").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_transfers_leadership_before_its_removal() {
    let (cluster, leader, others) = TestCluster::with_leader().await;
    cluster.disable_election_timers(&others);
    let writers = cluster.spawn_writers(&others, "w");
    let started = Instant::now();
    let id = cluster.members[leader].id;
    cluster.change(leader, MemberChange::Remove { id }).await;
    time_limit::check("removal of the leader", started.elapsed(), Duration::from_secs(5));
    wait_for_voters(&cluster, others[0], &others).await;
    cluster.group(leader).removed().await;
    let status = cluster.group(leader).status();
    assert_eq!((status.state, status.role), (MemberState::Removed, None));
    assert!(!cluster.group(leader).is_ready());
    let term = cluster.group(others[0]).status().term;
    acknowledged(writers.finish().await);
    cluster.put(others[1], "k", "v").await;
    let after = cluster.group(others[0]).status().term;
    assert_eq!(after, term, "the removed member caused an election");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_member_learns_of_its_removal() {
    let (mut cluster, leader, [offline, third]) = TestCluster::with_leader().await;
    cluster.stop(offline).await;
    cluster
        .change(
            leader,
            MemberChange::Remove {
                id: cluster.members[offline].id,
            },
        )
        .await;
    wait_for_voters(&cluster, third, &[leader, third]).await;
    cluster.start(offline).await;
    let limit = tokio::time::timeout_at(deadline(), cluster.group(offline).removed());
    limit.await.unwrap();
    assert_eq!(cluster.group(offline).status().state, MemberState::Removed);

    // The removed id cannot be reused, although no member of the group remembers it.
    let change = MemberChange::AddLearner(cluster.learner(offline));
    let result = cluster.group(leader).change_members(change, deadline()).await;
    assert_refused(result, Refusal::NotBlank, &["never used again", "empty data directory"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsafe_changes_are_refused() {
    let (mut cluster, leader, [follower, third]) = TestCluster::with_leader().await;
    let new = cluster.add_blank().await;
    let expect_refusal = async |cluster: &TestCluster, change, refusal, fragments: &[&str]| {
        assert_refused(cluster.group(follower).change_members(change, deadline()).await, refusal, fragments);
    };
    let learner = cluster.learner(new);
    let id = cluster.members[new].id;

    let mut wrong_id = learner.clone();
    wrong_id.id += 1;
    expect_refusal(&cluster, MemberChange::AddLearner(wrong_id), Refusal::Unreachable, &["not m4"]).await;
    let mut absent = learner.clone();
    absent.peer = "127.0.0.1:1".to_owned();
    expect_refusal(
        &cluster,
        MemberChange::AddLearner(absent),
        Refusal::Unreachable,
        &["start it first"],
    )
    .await;
    let mut same_name = learner.clone();
    same_name.name = cluster.learner(third).name;
    expect_refusal(&cluster, MemberChange::AddLearner(same_name), Refusal::AddressTaken, &[]).await;
    let mut taken = learner.clone();
    taken.id = cluster.members[third].id;
    expect_refusal(&cluster, MemberChange::AddLearner(taken), Refusal::IdTaken, &[]).await;
    expect_refusal(&cluster, MemberChange::Promote { id }, Refusal::NoSuchMember, &[]).await;

    // A stopped learner is not promoted.
    cluster.change(follower, MemberChange::AddLearner(learner.clone())).await;
    cluster.change(follower, MemberChange::AddLearner(learner)).await;
    cluster.stop(new).await;
    expect_refusal(&cluster, MemberChange::Promote { id }, Refusal::NotCaughtUp, &["m4"]).await;
    cluster.change(follower, MemberChange::Remove { id }).await;
    assert_eq!(voters(cluster.group(leader)), ids(&cluster, &[0, 1, 2]));

    // While one voter is down, no other can be removed.
    cluster.stop(third).await;
    let id = cluster.members[follower].id;
    expect_refusal(
        &cluster,
        MemberChange::Remove { id },
        Refusal::QuorumAtRisk,
        &["1 are responding", "2 are needed"],
    )
    .await;
    assert_eq!(voters(cluster.group(leader)), ids(&cluster, &[0, 1, 2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_change_is_refused_and_names_the_running_one() {
    let (mut cluster, leader, [old, third]) = TestCluster::with_stable_leader().await;
    // The learner is added and then stopped, so the replacement blocks.
    let new = cluster.add_blank().await;
    cluster.change(third, MemberChange::AddLearner(cluster.learner(new))).await;
    cluster.stop(new).await;
    let replace = MemberChange::Replace {
        old: cluster.members[old].id,
        new: cluster.learner(new),
    };
    // On a busy machine, the leader's progress report may miss a short deadline.
    let mut timeout = Duration::from_millis(300);
    let result = loop {
        match cluster.group(third).change_members(replace.clone(), Instant::now() + timeout).await {
            Err(MembershipError::NoLeader) if timeout < Duration::from_secs(10) => timeout *= 2,
            result => break result,
        }
    };
    assert!(
        matches!(&result, Err(MembershipError::StillRunning(progress)) if progress.contains("replacing")),
        "{result:?}"
    );
    let running = cluster.group(leader).running_change().unwrap();
    assert_eq!(
        (running.id, running.replaces),
        (cluster.members[new].id, Some(cluster.members[old].id))
    );

    let remove = MemberChange::Remove {
        id: cluster.members[third].id,
    };
    let result = cluster.group(third).change_members(remove, deadline()).await;
    assert_refused(result, Refusal::OtherChange, &["replacing", "m4"]);
    assert_eq!(voters(cluster.group(leader)), ids(&cluster, &[0, 1, 2]), "never a fourth voter");

    // A waiting caller gets an error if its new member is removed.
    let waiting = cluster.group(third).clone();
    let waiter = tokio::spawn(async move { waiting.change_members(replace, deadline()).await });
    cluster
        .change(
            third,
            MemberChange::Remove {
                id: cluster.members[new].id,
            },
        )
        .await;
    match waiter.await.unwrap() {
        Err(MembershipError::Refused {
            refusal: Refusal::OtherChange | Refusal::Unreachable,
            ..
        }) => {}
        other => panic!("{other:?}"),
    }
    assert_eq!(cluster.group(leader).running_change(), None);
    cluster
        .wait_for(leader, "without the learner", |group| group.status().members.len() == 3)
        .await;
}

/// Simulates a leader that fails between the two steps of a membership change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_completes_an_abandoned_joint_configuration() {
    let (cluster, leader, [_, third]) = TestCluster::with_stable_leader().await;
    let remaining = [leader, third];
    let nodes: BTreeMap<u64, Member> = cluster.addresses().iter().map(|member| (member.id, member.into())).collect();
    let joint = Membership::new(vec![ids(&cluster, &[0, 1, 2]), ids(&cluster, &remaining)], nodes).unwrap();
    let raft = &cluster.group(leader).parts.core.raft;
    raft.append_membership(joint, openraft::EntryPayload::Blank, []).await.unwrap();
    for idx in remaining {
        wait_for_voters(&cluster, idx, &remaining).await;
        let members = cluster.group(idx).status().members;
        assert_eq!(members.len(), 2, "a member in neither configuration is removed");
    }
    cluster.put(leader, "k", "v").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_leaves_an_unfinished_joint_configuration_first() {
    let (mut cluster, leader, [_, third]) = TestCluster::with_stable_leader().await;
    let nodes: BTreeMap<u64, Member> = cluster.addresses().iter().map(|member| (member.id, member.into())).collect();
    let joint = Membership::new(vec![ids(&cluster, &[0, 1, 2]), ids(&cluster, &[leader, third])], nodes).unwrap();
    let new = cluster.add_blank().await;
    let parts = &cluster.group(leader).parts;
    // The lock holds the change back. While it runs, nothing else leaves the joint configuration.
    let lock = parts.changes.level_lock.lock().await;
    let abandon = async {
        cluster.wait_for(leader, "changing", |group| group.running_change().is_some()).await;
        parts
            .core
            .raft
            .append_membership(joint, openraft::EntryPayload::Blank, [])
            .await
            .unwrap();
        drop(lock);
    };
    tokio::join!(cluster.change(leader, MemberChange::AddLearner(cluster.learner(new))), abandon);
    let entries = parts
        .core
        .wal
        .read(0..parts.core.wal.last().unwrap().index + 1, usize::MAX)
        .unwrap();
    let mut memberships = entries.into_iter().filter_map(|entry| decode_membership(entry.payload).ok());
    let added = memberships.find(|membership| membership.get_node(&cluster.members[new].id).is_some());
    assert_eq!(*added.unwrap().get_joint_config(), [ids(&cluster, &[leader, third])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacement_is_retried_during_its_joint_configuration() {
    let (mut cluster, leader, [old, stopped]) = TestCluster::with_stable_leader().await;
    let new = cluster.add_blank().await;
    let replace = MemberChange::Replace {
        old: cluster.members[old].id,
        new: cluster.learner(new),
    };
    cluster.change(leader, MemberChange::AddLearner(cluster.learner(new))).await;
    cluster.wait_for(new, "a learner", |group| group.status().members.len() == 4).await;
    cluster.stop(stopped).await;
    cluster.stop(new).await;

    // As if an earlier leader had logged the first step. The new voters have no quorum, so the second step must wait.
    let group = cluster.group(leader);
    let remaining = [leader, stopped, new];
    let old_and_new = [0, 1, 2, new];
    let nodes: BTreeMap<u64, Member> = group.status().members.iter().map(|member| (member.id, member.into())).collect();
    let joint = Membership::new(vec![ids(&cluster, &[0, 1, 2]), ids(&cluster, &remaining)], nodes).unwrap();
    tokio::select! {
        result = group.parts.core.raft.append_membership(joint, openraft::EntryPayload::Blank, []) => panic!("{result:?}"),
        () = wait_for_voters(&cluster, leader, &old_and_new) => {}
    }
    let retried = group.change_members(replace.clone(), Instant::now() + Duration::from_secs(1));
    assert_refused(retried.await, Refusal::OtherChange, &["in progress", "try again"]);

    cluster.start(new).await;
    cluster.change(leader, replace).await;
    assert_eq!(voters(cluster.group(leader)), ids(&cluster, &remaining));
    cluster.put(leader, "k", "v").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uncommitted_removal_is_not_reported_as_done() {
    let (mut cluster, leader, [removed, stopped]) = TestCluster::with_stable_leader().await;
    cluster.put(leader, "k", "v").await;
    cluster.stop(stopped).await;
    let group = cluster.group(leader);
    let id = cluster.members[removed].id;
    // As if an earlier leader had logged it. The remaining voters have no quorum.
    let removal = openraft::ChangeMembers::RemoveVoters(BTreeSet::from([id]));
    tokio::select! {
        result = group.parts.core.raft.change_membership(removal, false) => panic!("{result:?}"),
        _ = cluster.wait_for(leader, "logging the removal", |group| group.status().members.len() == 2) => {}
    }
    assert_eq!(group.member_statuses().len(), 3);
    let retried = group.change_members(MemberChange::Remove { id }, Instant::now() + Duration::from_secs(1));
    assert!(retried.await.is_err());
}
