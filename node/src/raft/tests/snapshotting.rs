//! Members that the log can no longer bring up to date.

use openraft::async_runtime::watch::WatchReceiver as _;

use super::{
    commands::put,
    fleet::{Fleet, LIMIT, open_rows, soon},
    repeated::all_acknowledged,
};
use crate::{
    raft::{Change, Group},
    state::{TenantId, keys},
    storage::{Keyspace, Store as _, Write},
};

/// Makes the state durable and drops the whole log behind it, as time and load do.
pub(super) async fn purge(group: &Group) -> u64 {
    group.parts.log_cutter.flush().await.unwrap();
    let raft = &group.parts.core.raft;
    let upto = raft.metrics().borrow_watched().snapshot.unwrap().index;
    raft.trigger().purge_log(upto).await.unwrap();
    let waiting = raft.wait(Some(LIMIT));
    let purged = waiting.metrics(|now| now.purged.is_some_and(|purged| purged.index >= upto), "purged");
    purged.await.unwrap();
    upto
}

/// Waits until a member has applied this entry.
async fn until_applied(fleet: &Fleet, at: usize, index: Option<u64>) {
    fleet.until(at, "caught up", |group| group.status().applied_index >= index).await;
}

/// covers rows 62, 67
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_that_was_away_while_the_log_was_cut_gets_a_snapshot_and_writes_go_on() {
    let (mut fleet, leader, [away, _]) = Fleet::led().await;
    let mut written = fleet.put_many(50).await;
    fleet.stop(away).await;
    for n in 0..200 {
        // Large enough for many frames.
        let (key, value) = (format!("missed/{n}"), format!("{n}").repeat(20_000));
        fleet.put(leader, &key, &value).await;
        written.insert(key, value);
    }
    let purged = purge(fleet.group(leader)).await;

    // Writers go on while the snapshot is sent.
    let writer = fleet.write_through(&[leader], "meanwhile");
    fleet.start(away).await;
    let behind = fleet.group(away).status().applied_index.unwrap_or(0);
    assert!(behind < purged, "it has to need a snapshot");
    until_applied(&fleet, away, Some(purged)).await;
    let writes = writer.end().await;
    let slowest = writes[0].iter().map(|write| write.answered - write.begun).max();
    eprintln!("{} writes meanwhile, the slowest took {slowest:?}", writes[0].len());
    assert_eq!(fleet.group(leader).snapshots().sent, 1, "one snapshot was sent");
    assert_eq!(fleet.group(away).snapshots().received, 1, "and received");
    written.extend(all_acknowledged(writes));
    fleet.assert_holds(&written).await;

    // It is whole after a restart, too, and leads if need be.
    fleet.stop(away).await;
    fleet.bring_back(away).await;
    fleet.stop(leader).await;
    fleet.assert_holds(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn after_a_cut_and_a_restart_nothing_is_missing() {
    let mut fleet = Fleet::formed(1).await;
    let mut written = fleet.put_many(60).await;
    for n in 60..100 {
        let (key, value) = (format!("k{}", n % 60), format!("v{n}"));
        fleet.put(0, &key, &value).await;
        written.insert(key, value);
        if n == 70 {
            purge(fleet.group(0)).await;
        }
    }
    fleet.stop(0).await;
    fleet.bring_back(0).await;
    fleet.assert_holds(&written).await;
    let metrics = fleet.group(0).parts.core.raft.metrics();
    assert!(metrics.borrow_watched().purged.is_some(), "the log starts behind the cut");
    fleet.put(0, "and", "on").await;
}

/// covers row 102
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn all_members_hold_the_same_bytes() {
    let fleet = Fleet::formed(3).await;
    let write = |group: Group, at| async move {
        for n in 0..300 {
            let key = format!("k{}", (n * 7919 + at) % 97);
            let _ = group.propose(put(&key, &format!("{at}/{n}")), soon()).await.unwrap();
        }
    };
    fleet.at_once(3, write).await;
    let last = fleet.group(0).parts.core.raft.metrics().borrow_watched().last_log_index;
    let mut digests = Vec::new();
    for at in 0..3 {
        until_applied(&fleet, at, last).await;
        let parts = &fleet.group(at).parts;
        parts.digests.compare_once().await;
        assert_eq!(fleet.group(at).damage(), None);
        let (view, origin) = (parts.core.views.latest(), parts.transfers.origin);
        let digest = tokio::task::spawn_blocking(move || {
            view.scrub().unwrap();
            (view.applied(), view.digest(), view.whole_digest(origin).unwrap())
        });
        digests.push(digest.await.unwrap());
    }
    assert_eq!(digests[0], digests[1]);
    assert_eq!(digests[0], digests[2]);
}

/// covers row 67
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_member_gets_a_snapshot() {
    let (mut fleet, leader, _) = Fleet::led().await;
    let written = fleet.put_many(100).await;
    let purged = purge(fleet.group(leader)).await;
    let joiner = fleet.join().await;
    fleet.change(leader, Change::AddLearner(fleet.learner(joiner))).await;
    until_applied(&fleet, joiner, Some(purged)).await;
    // The snapshot is counted after it was installed.
    fleet
        .until(joiner, "counting its snapshot", |group| group.snapshots().received == 1)
        .await;
    let id = fleet.seats[joiner].id;
    fleet.change(leader, Change::Promote { id }).await;
    fleet.until_ready(joiner).await;
    fleet.assert_holds(&written).await;
}

/// Changes the last byte of a row behind the back of a member, which is stopped for it.
async fn damage(fleet: &mut Fleet, at: usize, keyspace: Keyspace, key: Vec<u8>) {
    assert_eq!(fleet.get(at, "k").await.as_deref(), Some("value"), "it has the row");
    fleet.stop(at).await;
    let mut store = open_rows(&fleet.home(at).join("sm"));
    let mut value = store.reader().get(keyspace, &key).unwrap().unwrap().to_vec();
    *value.last_mut().unwrap() ^= 1;
    let write = Write {
        keyspace,
        key,
        value: Some(value.into()),
    };
    store.write(vec![write]).unwrap();
    store.persist().unwrap();
    drop(store);
    fleet.bring_back(at).await;
}

/// covers rows 64, 111
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_member_whose_rows_have_changed_finds_it_and_stops() {
    let (mut fleet, _, [damaged, _]) = Fleet::led().await;
    fleet.put(0, "k", "value").await;
    damage(&mut fleet, damaged, Keyspace::Records, keys::record(TenantId(1), "k")).await;
    let group = fleet.group(damaged).clone();
    group.scrub().await;
    let reason = group.damage().unwrap();
    assert!(reason.contains("the disk has changed them"), "{reason}");
    assert!(group.failed().await.contains(&reason));
    assert!(!group.is_ready(), "no client is sent to it");
    assert!(group.local_read().is_err(), "and it answers no client");
    for sound in (0..3).filter(|at| *at != damaged) {
        fleet.group(sound).scrub().await;
        assert_eq!(fleet.group(sound).damage(), None);
    }
}

/// covers rows 64, 111
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_member_that_most_others_contradict_stops() {
    let (mut fleet, _, [damaged, _]) = Fleet::led().await;
    fleet.put(0, "k", "value").await;
    // The record and what is kept of it agree, so only others can tell.
    damage(&mut fleet, damaged, Keyspace::Meta, keys::DIGEST.to_vec()).await;
    let last = fleet.group(damaged).parts.core.raft.metrics().borrow_watched().last_log_index;
    for at in 0..3 {
        until_applied(&fleet, at, last).await;
    }
    for at in 0..3 {
        fleet.group(at).parts.digests.compare_once().await;
    }
    let reason = fleet.group(damaged).damage().unwrap();
    assert!(reason.contains("another digest than that of most voters"), "{reason}");
    for sound in (0..3).filter(|at| *at != damaged) {
        assert_eq!(fleet.group(sound).damage(), None, "two of three are not outvoted by one");
    }
}

/// A member whose rows are damaged sends them to no other.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn damage_is_not_sent_on() {
    let mut fleet = Fleet::formed(1).await;
    fleet.put(0, "k", "value").await;
    damage(&mut fleet, 0, Keyspace::Records, keys::record(TenantId(1), "k")).await;
    purge(fleet.group(0)).await;
    let joiner = fleet.join().await;
    let leader = fleet.group(0).clone();
    let change = Change::AddLearner(fleet.learner(joiner));
    let change = tokio::spawn(async move { leader.change_members(change, soon()).await });
    assert!(fleet.group(0).failed().await.contains("a snapshot cannot be made"));
    change.abort();
    assert_eq!(fleet.group(joiner).snapshots().received, 0);
    assert_eq!(fleet.group(joiner).parts.core.views.latest().applied(), None);
}

/// The purge point is where the state machine is durable: a state machine that lacks what was dropped is refused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_machine_that_was_lost_is_refused() {
    let mut fleet = Fleet::formed(1).await;
    fleet.put(0, "k", "value").await;
    purge(fleet.group(0)).await;
    fleet.stop(0).await;
    std::fs::remove_dir_all(fleet.home(0).join("sm")).unwrap();
    let error = fleet.try_start(0).await.unwrap_err().to_string();
    assert!(error.contains("replace this member"), "{error}");
}
