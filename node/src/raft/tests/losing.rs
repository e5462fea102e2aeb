//! Members are lost.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{
    commands::put,
    fleet::{Fleet, LIMIT, get, is_put, is_unknown, read},
    repeated::{Repeated, Tried, acknowledged},
};
use crate::{raft::Barrier, time_limit};

/// The longest time without an acknowledged write.
fn longest_gap(writes: &[Tried]) -> Duration {
    let written = writes.iter().filter(|write| is_put(&write.answer)).map(|write| write.answered);
    let begun = [writes[0].begun].into_iter().chain(written.clone());
    written.zip(begun).map(|(next, last)| next - last).max().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_with_the_leader() {
    let mut fleet = Fleet::formed(3).await;
    let (mut written, mut longest) = (BTreeMap::new(), Duration::ZERO);
    for round in 0..3 {
        let leader = fleet.leader().await;
        let [one, other] = [1, 2].map(|next| (leader + next) % 3);
        let writers = fleet.write_through(&[one, one, other, other], &format!("round {round}/"));
        writers.more(15).await;
        fleet.stop(leader).await;
        writers.more(15).await;
        let writes = writers.end().await;
        longest = writes.iter().map(|writes| longest_gap(writes)).max().unwrap().max(longest);
        written.extend(acknowledged(writes));
        fleet.assert_holds(&written).await;
        fleet.start(leader).await;
        fleet.assert_holds(&written).await;
    }
    time_limit::check(
        "longest gap between acknowledged writes of one writer",
        longest,
        Duration::from_secs(10),
    );
}

/// A proposal is never left to its deadline: whatever had it is gone, and that is known long before.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_under_way_are_answered_when_the_leader_stops() {
    let (mut fleet, leader, _) = Fleet::led().await;
    let patient = Instant::now() + Duration::from_secs(300);
    let under_way: Vec<_> = (0..300)
        .map(|number| {
            let group = fleet.group(number % 3).clone();
            tokio::spawn(async move {
                let key = format!("u{number}");
                (number, group.propose(put(&key, "v"), patient).await)
            })
        })
        .collect();
    fleet.stop(leader).await;
    let started = Instant::now();
    let mut acknowledged = BTreeMap::new();
    for proposal in under_way {
        let answered = tokio::time::timeout_at(started + Duration::from_secs(20), proposal).await;
        let (number, answer) = answered.expect("an answer long before the deadline").unwrap();
        match answer {
            Ok(_) => drop(acknowledged.insert(format!("u{number}"), "v".to_owned())),
            Err(error) => assert!(is_unknown(&error) || number % 3 == leader, "{number}: {error:?}"),
        }
    }
    fleet.leader().await;
    fleet.assert_holds(&acknowledged).await;
}

/// A leader that has lost its quorum says within two leases and an election that it does not know; once the others are back, all goes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_nothing_is_acknowledged_and_nobody_waits_for_it() {
    let (mut fleet, leader, others) = Fleet::led().await;
    fleet.put(leader, "before", "v").await;
    for at in others {
        fleet.stop(at).await;
    }
    let started = Instant::now();
    let answer = fleet.group(leader).propose(put("cut off", "v"), started + Duration::from_secs(300));
    let answer = tokio::time::timeout(Duration::from_secs(20), answer).await;
    // Proposed before its lease ran out: unknown, soon. After that it is not proposed at all, and waits for a quorum.
    if let Ok(answer) = answer {
        assert!(is_unknown(&answer.clone().unwrap_err()), "{answer:?}");
    }
    let deadline = Instant::now() + Duration::from_millis(500);
    assert!(fleet.group(leader).read_barrier(deadline).await.is_err());
    fleet.until(leader, "unready", |group| !group.is_ready()).await;
    for at in others {
        fleet.start(at).await;
    }
    fleet.put(leader, "after", "v").await;
    assert_eq!(fleet.get(others[0], "before").await.as_deref(), Some("v"));
    assert_eq!(fleet.get(others[1], "after").await.as_deref(), Some("v"));
}

/// A log that takes nothing more ends the member: it says why, answers every caller that waits, and the others go on without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_log_fails_says_so_and_is_replaced_as_leader() {
    let (mut fleet, leader, _) = Fleet::led().await;
    fleet.put(leader, "before", "v").await;
    fleet.close_log(leader).await;
    let group = fleet.group(leader).clone();
    let patient = Instant::now() + Duration::from_secs(300);
    let waiting = tokio::spawn(async move { group.propose(put("under way", "v"), patient).await });
    let reason = tokio::time::timeout(LIMIT, fleet.group(leader).failed()).await.unwrap();
    assert!(!reason.is_empty());
    let answer = tokio::time::timeout(LIMIT, waiting).await.unwrap().unwrap();
    assert!(is_unknown(answer.as_ref().unwrap_err()), "{answer:?}");
    assert!(!fleet.group(leader).is_ready());
    assert!(fleet.group(leader).local_read().is_err());
    fleet.stop(leader).await;
    let next = fleet.leader().await;
    fleet.put(next, "after", "v").await;
    assert_eq!(fleet.get(next, "before").await.as_deref(), Some("v"));
}

/// Nor is a read: it is asked of the next leader as soon as there is one, whether the connection to the last one broke or has only fallen
/// silent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_under_way_are_answered_when_the_leader_is_lost() {
    for barrier in [Barrier::Quorum, Barrier::Lease] {
        let (fleet, leader, others) = Fleet::led().await;
        fleet.put(leader, "k", "v").await;
        let on = (0..20).map(|number| fleet.group(others[number % 2]).clone());
        let readers = Repeated::start(on, move |group, _| async move {
            let begun = Instant::now();
            let point = read(&group, barrier, begun + Duration::from_secs(300)).await;
            assert_eq!(get(point.unwrap(), "k").await.as_deref(), Some("v"));
            begun.elapsed()
        });
        readers.more(3).await;
        fleet.cut(leader);
        fleet.leader_of(&others).await;
        readers.more(3).await;
        let longest = readers.end().await.into_iter().flatten().max().unwrap();
        time_limit::check(&format!("{barrier:?}: slowest read"), longest, Duration::from_secs(10));
    }
}
