//! Leadership moves on purpose.

use std::time::Duration;

use tokio::time::Instant;

use super::{
    fleet::{Fleet, soon},
    repeated::all_acknowledged,
};
use crate::{
    raft::{Group, TransferError},
    time_limit,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_without_an_election_timeout_and_without_a_failed_write() {
    let fleet = Fleet::formed(3).await;
    fleet.disable_election_timers(&[0, 1, 2]);
    for _ in 0..3 {
        let leader = fleet.leader().await;
        let writers = fleet.write_through(&[0, 1, 2], "w");
        let started = Instant::now();
        fleet.group(leader).transfer_leadership(soon()).await.unwrap();
        let took = started.elapsed();
        let next = fleet.leader().await;
        assert_ne!(next, leader);
        fleet.put(leader, "moved", "on").await;
        all_acknowledged(writers.end().await);
        // An election waits for the lease (600 ms) and then up to 600 ms more.
        time_limit::check("leadership transfer", took, Duration::from_millis(900));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_has_nothing_to_hand_over_and_one_member_nobody() {
    let (fleet, _, [follower, _]) = Fleet::led().await;
    let term = fleet.group(follower).status().term;
    assert_eq!(fleet.group(follower).transfer_leadership(soon()).await, Ok(()));
    assert_eq!(fleet.group(follower).status().term, term);

    let alone = Fleet::formed(1).await;
    assert_eq!(alone.group(0).transfer_leadership(soon()).await, Err(TransferError::Alone));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_is_asked_to_lead_who_cannot() {
    let (mut fleet, leader, others) = Fleet::led().await;
    for at in others {
        fleet.stop(at).await;
    }
    let metrics_age = Duration::from_millis(600);
    let started = Instant::now();
    // Once both have been silent for two heartbeats there is no member to ask, and the deadline passes.
    let is_alone = |group: &Group| group.status().last_heartbeat_age.is_none_or(|age| age > metrics_age);
    fleet.until(leader, "alone", is_alone).await;
    let deadline = Instant::now() + Duration::from_millis(200);
    let moved = fleet.group(leader).transfer_leadership(deadline).await;
    assert_eq!(moved, Err(TransferError::Deadline));
    time_limit::check("transfer without a successor", started.elapsed(), Duration::from_secs(20));
    for at in others {
        fleet.start(at).await;
    }
    fleet.put(leader, "k", "v").await;
}
