//! Members come and go.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kvfleet_api::admin::{MemberState, Role};
use tokio::time::Instant;

use super::{
    fleet::{Fleet, soon},
    refused::refused,
    repeated::acknowledged,
};
use crate::{
    raft::{Change, Group, MembershipError, MembershipRefusal as Refusal},
    time_limit,
};

/// Adds a learner and lets it vote as soon as that is not refused.
async fn grow(fleet: &Fleet, through: usize, at: usize) {
    fleet.change(through, Change::AddLearner(fleet.learner(at))).await;
    let promote = Change::Promote { id: fleet.seats[at].id };
    let limit = soon();
    while let Err(error) = fleet.group(through).change_members(promote.clone(), soon()).await {
        assert!(Instant::now() < limit, "{error:?}");
        refused(Err::<(), _>(error), Refusal::NotCaughtUp, &[]);
    }
}

fn voters(group: &Group) -> BTreeSet<u64> {
    let members = group.status().members;
    members.iter().filter(|member| member.voter).map(|member| member.id).collect()
}

fn ids(fleet: &Fleet, seats: &[usize]) -> BTreeSet<u64> {
    seats.iter().map(|at| fleet.seats[*at].id).collect()
}

async fn until_voters(fleet: &Fleet, at: usize, seats: &[usize]) {
    let expected = ids(fleet, seats);
    fleet.until(at, "of the right voters", |group| voters(group) == expected).await;
}

/// covers rows 67, 70, 113
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_grows_and_shrinks_under_load_and_loses_nothing() {
    let mut fleet = Fleet::formed(1).await;
    let load = fleet.write_through(&[0], "all along");
    for size in 2..=5_usize {
        let at = fleet.join().await;
        grow(&fleet, size % at, at).await;
        fleet.until_ready(at).await;
        until_voters(&fleet, 0, &(0..size).collect::<Vec<_>>()).await;
    }
    let followers = fleet.write_through(&[2, 4], "of five");
    fleet.put(3, "k", "v").await;
    let mut written = acknowledged(followers.end().await);
    written.insert("k".to_owned(), "v".to_owned());
    for size in (1..=4_usize).rev() {
        // Whichever leads: the one with the highest number goes, so a leader goes too sooner or later.
        let goes = fleet.seats[size].id;
        fleet.change(size - 1, Change::Remove { id: goes }).await;
        until_voters(&fleet, 0, &(0..size).collect::<Vec<_>>()).await;
        fleet.stop(size).await;
    }
    written.extend(acknowledged(load.end().await));
    fleet.assert_holds(&written).await;
    assert_eq!(fleet.group(0).status().role, Some(Role::Primary));
}

/// covers row 113
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_is_lost_is_replaced_at_its_own_address() {
    let (mut fleet, third, [lost, asked]) = Fleet::led().await;
    let load = fleet.write_through(&[asked], "w");
    fleet.stop(lost).await;
    let new = fleet.join_in_place_of(lost).await;
    let replace = Change::Replace {
        old: fleet.seats[lost].id,
        new: fleet.learner(new),
    };
    // Two that ask at once, on two members, wait for one change.
    let (one, other) = tokio::join!(
        fleet.group(asked).change_members(replace.clone(), soon()),
        fleet.group(third).change_members(replace.clone(), soon()),
    );
    assert_eq!((one, other), (Ok(()), Ok(())));
    assert_eq!(fleet.group(asked).change_members(replace, soon()).await, Ok(()), "asked again");
    until_voters(&fleet, asked, &[asked, third, new]).await;
    fleet.until_ready(new).await;
    fleet.assert_holds(&acknowledged(load.end().await)).await;

    // The new one counts: with another voter gone, writes still find a majority.
    fleet.stop(third).await;
    // A write that is sent to the stopped leader has an unknown outcome.
    fleet.leader().await;
    fleet.put(new, "with", "two").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hands_over_before_it_goes() {
    let (fleet, leader, others) = Fleet::led().await;
    fleet.disable_election_timers(&others);
    let load = fleet.write_through(&others, "w");
    let begun = Instant::now();
    let id = fleet.seats[leader].id;
    fleet.change(leader, Change::Remove { id }).await;
    time_limit::check("removal of the leader", begun.elapsed(), Duration::from_secs(5));
    until_voters(&fleet, others[0], &others).await;
    fleet.group(leader).removed().await;
    let status = fleet.group(leader).status();
    assert_eq!((status.state, status.role), (MemberState::Removed, None));
    assert!(!fleet.group(leader).is_ready());
    let term = fleet.group(others[0]).status().term;
    acknowledged(load.end().await);
    fleet.put(others[1], "k", "v").await;
    let after = fleet.group(others[0]).status().term;
    assert_eq!(after, term, "no member is disturbed by the one that left");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_away_learns_that_it_was_removed() {
    let (mut fleet, leader, [away, third]) = Fleet::led().await;
    fleet.stop(away).await;
    fleet.change(leader, Change::Remove { id: fleet.seats[away].id }).await;
    until_voters(&fleet, third, &[leader, third]).await;
    fleet.start(away).await;
    let limit = tokio::time::timeout_at(soon(), fleet.group(away).removed());
    limit.await.unwrap();
    assert_eq!(fleet.group(away).status().state, MemberState::Removed);

    // Its id is used up, though no member of the group remembers it.
    let change = Change::AddLearner(fleet.learner(away));
    let answer = fleet.group(leader).change_members(change, soon()).await;
    refused(answer, Refusal::NotBlank, &["never used again", "empty data directory"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_would_do_harm_is_refused() {
    let (mut fleet, leader, [follower, third]) = Fleet::led().await;
    let new = fleet.join().await;
    let ask = async |fleet: &Fleet, change, refusal, words: &[&str]| {
        refused(fleet.group(follower).change_members(change, soon()).await, refusal, words);
    };
    let (learner, id) = (fleet.learner(new), fleet.seats[new].id);

    let mut wrong_id = learner.clone();
    wrong_id.id += 1;
    ask(&fleet, Change::AddLearner(wrong_id), Refusal::Unreachable, &["not m4"]).await;
    let mut absent = learner.clone();
    absent.peer = "127.0.0.1:1".to_owned();
    ask(&fleet, Change::AddLearner(absent), Refusal::Unreachable, &["start it first"]).await;
    let mut same_name = learner.clone();
    same_name.name = fleet.learner(third).name;
    ask(&fleet, Change::AddLearner(same_name), Refusal::AddressTaken, &[]).await;
    let mut taken = learner.clone();
    taken.id = fleet.seats[third].id;
    ask(&fleet, Change::AddLearner(taken), Refusal::IdTaken, &[]).await;
    ask(&fleet, Change::Promote { id }, Refusal::NoSuchMember, &[]).await;

    // A learner that is not there any more does not get a vote.
    fleet.change(follower, Change::AddLearner(learner.clone())).await;
    fleet.change(follower, Change::AddLearner(learner)).await;
    fleet.stop(new).await;
    ask(&fleet, Change::Promote { id }, Refusal::NotCaughtUp, &["m4"]).await;
    fleet.change(follower, Change::Remove { id }).await;
    assert_eq!(voters(fleet.group(leader)), ids(&fleet, &[0, 1, 2]));

    // With one voter gone, no other may go.
    fleet.stop(third).await;
    let id = fleet.seats[follower].id;
    ask(
        &fleet,
        Change::Remove { id },
        Refusal::QuorumAtRisk,
        &["1 are heard", "2 are needed"],
    )
    .await;
    assert_eq!(voters(fleet.group(leader)), ids(&fleet, &[0, 1, 2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_voter_stays() {
    let fleet = Fleet::formed(1).await;
    let remove = Change::Remove { id: fleet.seats[0].id };
    let answer = fleet.group(0).change_members(remove, soon()).await;
    refused(answer, Refusal::LastVoter, &["only voter"]);
    fleet.put(0, "k", "v").await;
}

/// covers row 113
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_change_runs_at_a_time_and_the_other_hears_which() {
    let (mut fleet, leader, [old, third]) = Fleet::led().await;
    // A learner that is known and gone: the replacement by it waits.
    let new = fleet.join().await;
    fleet.change(third, Change::AddLearner(fleet.learner(new))).await;
    fleet.stop(new).await;
    let replace = Change::Replace {
        old: fleet.seats[old].id,
        new: fleet.learner(new),
    };
    let deadline = Instant::now() + Duration::from_millis(300);
    let answer = fleet.group(third).change_members(replace.clone(), deadline).await;
    assert!(
        matches!(&answer, Err(MembershipError::StillRunning(how)) if how.contains("replacing")),
        "{answer:?}"
    );
    let running = fleet.group(leader).running_change().unwrap();
    assert_eq!((running.id, running.replaces), (fleet.seats[new].id, Some(fleet.seats[old].id)));

    let remove = Change::Remove { id: fleet.seats[third].id };
    let answer = fleet.group(third).change_members(remove, soon()).await;
    refused(answer, Refusal::OtherChange, &["replacing", "m4"]);
    assert_eq!(voters(fleet.group(leader)), ids(&fleet, &[0, 1, 2]), "never a fourth voter");

    // A caller that waits is told when its new member is removed instead.
    let waiting = fleet.group(third).clone();
    let waiter = tokio::spawn(async move { waiting.change_members(replace, soon()).await });
    fleet.change(third, Change::Remove { id: fleet.seats[new].id }).await;
    match waiter.await.unwrap() {
        Err(MembershipError::Refused {
            refusal: Refusal::OtherChange | Refusal::Unreachable,
            ..
        }) => {}
        other => panic!("{other:?}"),
    }
    assert_eq!(fleet.group(leader).running_change(), None);
    assert_eq!(fleet.group(leader).status().members.len(), 3);
}

/// What a leader leaves behind that is lost between the two steps of a change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_was_left_half_done_is_finished_by_whoever_leads() {
    use crate::raft::engine::types::{Member, Membership};
    let (fleet, leader, [_, third]) = Fleet::led().await;
    let stay = [leader, third];
    let nodes: BTreeMap<u64, Member> = fleet.addresses().iter().map(|member| (member.id, member.into())).collect();
    let joint = Membership::new(vec![ids(&fleet, &[0, 1, 2]), ids(&fleet, &stay)], nodes).unwrap();
    let raft = &fleet.group(leader).parts.core.raft;
    raft.append_membership(joint, openraft::EntryPayload::Blank, []).await.unwrap();
    for at in stay {
        until_voters(&fleet, at, &stay).await;
        let members = fleet.group(at).status().members;
        assert_eq!(members.len(), 2, "who is in neither configuration is forgotten");
    }
    fleet.put(leader, "k", "v").await;
}
