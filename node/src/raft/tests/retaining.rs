//! How much of the log the members keep, while others are there, away or slow.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::admin::MemberStanding;

use super::{
    commands::put,
    fleet::{Fleet, LIMIT, is_put, soon},
    gate::Mood,
    refused::refused,
    repeated::Repeated,
};
use crate::{
    log::Size,
    raft::{Change, Group, MembershipRefusal as Refusal, upkeep::cut_log::Pace},
    time_limit,
};

const KIB: u64 = 1 << 10;
const VALUE: u64 = 64 * KIB;

fn value(bytes: u64, mark: u64) -> String {
    let mut text = format!("{mark}:");
    text.push_str(&"v".repeat(usize::try_from(bytes).unwrap() - text.len()));
    text
}

/// Has every running member look at its log all the time.
fn hurry(fleet: &Fleet, pace: Pace) {
    for at in fleet.running() {
        fleet.group(at).parts.retention.set_pace(pace);
    }
}

fn held(fleet: &Fleet, at: usize) -> Size {
    fleet.log_metrics(at).held
}

async fn until_held_below(fleet: &Fleet, at: usize, bytes: u64) {
    let is_short = |group: &Group| group.parts.core.wal.metrics().held.bytes < bytes;
    fleet.until(at, "short of log", is_short).await;
}

/// Waits until these members could drop all that the leader has now.
async fn until_flushed(fleet: &Fleet, leader: usize, members: &[usize]) {
    let last = fleet.group(leader).status().last_log_index;
    for at in members {
        fleet.until(*at, "flushed", |group| group.snapshots().durable_index >= last).await;
    }
}

/// Up to so many bytes of log are held for members that lack them.
fn holding(bytes: u64) -> Pace {
    let entries = u64::MAX;
    Pace::holding(Size { entries, bytes })
}

/// Puts one key again and again.
async fn overwrite(fleet: &Fleet, through: usize, marks: std::ops::Range<u64>) {
    for mark in marks {
        fleet.put(through, "k", &value(VALUE, mark)).await;
    }
}

/// covers row 62
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn overwriting_one_key_leaves_little_log_on_every_member() {
    let mut fleet = Fleet::formed(3).await;
    hurry(&fleet, Pace::QUICK);
    overwrite(&fleet, 0, 0..200).await;
    // No client writes any more, and it goes down all the same. The last entry stays.
    for at in 0..3 {
        until_held_below(&fleet, at, 2 * VALUE).await;
        let entries = held(&fleet, at).entries;
        assert!(entries >= 1, "a log without entries would need a snapshot for every member");
        assert!(fleet.group(at).snapshots().made >= 1);
    }
    // What is left is enough for a restart of each, and for another leader.
    for at in 0..3 {
        fleet.stop(at).await;
        fleet.bring_back(at).await;
        assert_eq!(fleet.get(at, "k").await, Some(value(VALUE, 199)));
    }
    let received: u64 = (0..3).map(|at| fleet.group(at).snapshots().received).sum();
    assert_eq!(received, 0, "no member needed the whole state");
}

/// Ten thousand entries used to be kept, whatever they weighed; a follower that lacked one more needed the whole state.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_that_was_away_for_a_while_needs_no_snapshot_whoever_leads_then() {
    const WRITES: u64 = 12_000;
    let (mut fleet, leader, [away, _]) = Fleet::led().await;
    hurry(&fleet, Pace::QUICK);
    fleet.stop(away).await;
    let before = fleet.group(leader).status().last_log_index.unwrap();
    let writers = (0..50).map(|writer| {
        let group = fleet.group(leader).clone();
        tokio::spawn(async move {
            for n in 0..WRITES / 50 {
                let answer = group.propose(put(&format!("{writer}/{n}"), "v"), soon()).await;
                assert!(is_put(&answer), "{answer:?}");
            }
        })
    });
    futures::future::join_all(writers).await.into_iter().for_each(Result::unwrap);
    // Many writes share an entry.
    let entries = fleet.group(leader).status().last_log_index.unwrap() - before;
    until_flushed(&fleet, leader, &fleet.running()).await;
    for at in fleet.running() {
        assert!(held(&fleet, at).entries >= entries, "member {at} holds {:?}", held(&fleet, at));
    }
    fleet.group(leader).transfer_leadership(soon()).await.unwrap();
    fleet.bring_back(away).await;
    let written: BTreeMap<_, _> = (0..50)
        .flat_map(|writer| (0..WRITES / 50).map(move |n| (format!("{writer}/{n}"), "v".to_owned())))
        .collect();
    fleet.assert_holds(&written).await;
    for at in 0..3 {
        let snapshots = fleet.group(at).snapshots();
        assert_eq!((snapshots.sent, snapshots.received), (0, 0), "member {at}");
    }
    // Once it is there, no member needs the entries.
    hurry(&fleet, Pace::QUICK);
    for at in fleet.running() {
        let is_short = |group: &Group| group.parts.core.wal.metrics().held.entries < entries / 2;
        fleet.until(at, "short of log", is_short).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_member_that_is_away_for_too_long_is_held_for_no_longer() {
    let (mut fleet, leader, [away, _]) = Fleet::led().await;
    hurry(&fleet, holding(8 * VALUE));
    fleet.stop(away).await;
    overwrite(&fleet, leader, 0..6).await;
    until_flushed(&fleet, leader, &[leader]).await;
    assert!(held(&fleet, leader).bytes >= 6 * VALUE, "{:?}", held(&fleet, leader));
    overwrite(&fleet, leader, 6..20).await;
    for at in fleet.running() {
        until_held_below(&fleet, at, 2 * VALUE).await;
    }
    fleet.bring_back(away).await;
    assert_eq!(fleet.group(away).snapshots().received, 1);
    assert_eq!(fleet.get(away, "k").await, Some(value(VALUE, 19)));
}

/// openraft cuts a leader's log at no entry that a stream of appends has not passed.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_that_is_slow_but_there_does_not_hold_the_log_of_the_leader() {
    let (fleet, leader, [slow, _]) = Fleet::led().await;
    fleet.gate(slow).set(Mood::Slow);
    hurry(&fleet, holding(16 * VALUE));
    let on = [0, 1, 2, 3].map(|writer| (fleet.group(leader).clone(), writer));
    let writers = Repeated::start(on, |(group, writer), number| async move {
        let value = value(VALUE, number as u64 * 4 + writer);
        let answer = group.propose(put(&format!("k{writer}"), &value), soon()).await;
        assert!(is_put(&answer), "{answer:?}");
    });
    writers.more(32).await;
    // The disk is as slow as before, and the writers go on.
    until_held_below(&fleet, leader, 24 * VALUE).await;
    writers.end().await;
    fleet.gate(slow).set(Mood::Well);
    let last = fleet.group(leader).status().last_log_index;
    fleet.until(slow, "caught up", |group| group.status().applied_index >= last).await;
    assert!(fleet.group(slow).snapshots().received >= 1, "it was sent the state instead");
    for writer in 0..4 {
        let key = format!("k{writer}");
        assert_eq!(fleet.get(slow, &key).await, fleet.get(leader, &key).await);
    }
}

/// Under a steady load a member that is sent a snapshot would otherwise find the entries after it gone, again and again.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_log_is_held_from_where_a_snapshot_ends_that_is_being_sent() {
    let (mut fleet, leader, [away, _]) = Fleet::led().await;
    hurry(&fleet, holding(8 * VALUE));
    fleet.stop(away).await;
    overwrite(&fleet, leader, 0..20).await;
    until_held_below(&fleet, leader, 2 * VALUE).await;
    let from = fleet.group(leader).status().applied_index.unwrap() + 1;
    let sender = fleet.group(leader).clone();
    let sending = sender.parts.transfers.pretend_to_send(fleet.seats[away].id, from).await;
    overwrite(&fleet, leader, 0..5).await;
    until_flushed(&fleet, leader, &[leader]).await;
    let wal = &fleet.group(leader).parts.core.wal;
    assert!(wal.purged().unwrap().index < from, "the first entry after the snapshot is there");
    // The leader may add an entry of its own, and its status may have been one behind.
    assert!(wal.size_from(from).entries >= 5);
    drop(sending);
    fleet.bring_back(away).await;
    until_held_below(&fleet, leader, 2 * VALUE).await;
}

/// As the leader sees the member.
fn standing(fleet: &Fleet, leader: usize, at: usize) -> MemberStanding {
    let id = fleet.seats[at].id;
    let found = fleet.group(leader).standings().into_iter().find(|member| member.id == id);
    found.unwrap()
}

/// Its vote would be counted on at once, and every write that needs it would wait for those bytes.
/// covers row 63
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_learner_that_lacks_few_entries_of_many_bytes_gets_no_vote() {
    let mut fleet = Fleet::formed(1).await;
    let joiner = fleet.join().await;
    fleet.change(0, Change::AddLearner(fleet.learner(joiner))).await;
    fleet.until(0, "sure of it", |_| standing(&fleet, 0, joiner).caught_up).await;

    fleet.gate(joiner).set(Mood::Hangs);
    for n in 0..6 {
        fleet.put(0, "k", &value(1_000_000, n)).await;
    }
    let seen = standing(&fleet, 0, joiner);
    assert!(!seen.caught_up, "{seen:?}");
    assert!((6..1_000).contains(&seen.lag.unwrap()), "{seen:?}");
    assert!(seen.lag_bytes >= Some(6_000_000), "{seen:?}");
    assert!(standing(&fleet, 0, 0).caught_up, "the leader lacks nothing");
    let id = fleet.seats[joiner].id;
    let answer = fleet.group(0).change_members(Change::Promote { id }, soon()).await;
    refused(answer, Refusal::NotCaughtUp, &["KiB"]);
    fleet.gate(joiner).set(Mood::Well);
    fleet.until(0, "sure of it", |_| standing(&fleet, 0, joiner).caught_up).await;
    fleet.change(0, Change::Promote { id }).await;
    let told = fleet.group(joiner).standings();
    assert!(told.iter().all(|member| !member.caught_up), "only the leader tells");
}

/// What an earlier process applied may not be on disk yet, however long ago that was.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restart_the_log_is_cut_only_behind_a_flush_and_without_a_new_entry() {
    let mut fleet = Fleet::formed(1).await;
    overwrite(&fleet, 0, 0..50).await;
    fleet.stop(0).await;
    fleet.bring_back(0).await;
    assert_eq!(fleet.group(0).snapshots().made, 0);
    assert!(held(&fleet, 0).bytes > 50 * VALUE);
    hurry(&fleet, Pace::QUICK);
    until_held_below(&fleet, 0, 2 * VALUE).await;
    assert!(fleet.group(0).snapshots().made >= 1);
    let started = std::time::Instant::now();
    tokio::time::timeout(LIMIT, fleet.get(0, "k")).await.unwrap();
    time_limit::check("read after log compaction", started.elapsed(), Duration::from_secs(1));
}
