//! Tests leadership transfer.

use std::time::Duration;

use tokio::time::Instant;

use super::{
    test_cluster::{TestCluster, deadline},
    workload::all_acknowledged,
};
use crate::{
    raft::{Group, TransferError},
    time_limit,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_needs_no_election_timeout_and_fails_no_write() {
    let cluster = TestCluster::formed(3).await;
    cluster.disable_election_timers(&[0, 1, 2]);
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let writers = cluster.spawn_writers(&[0, 1, 2], "w");
        let started = Instant::now();
        cluster.group(leader).transfer_leadership(deadline()).await.unwrap();
        let elapsed = started.elapsed();
        let next = cluster.leader().await;
        assert_ne!(next, leader);
        cluster.put(leader, "moved", "on").await;
        all_acknowledged(writers.finish().await);
        // An election waits for the lease (600 ms) and then up to 600 ms more.
        time_limit::check("leadership transfer", elapsed, Duration::from_millis(900));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_is_noop_on_follower_and_fails_on_single_member() {
    let (cluster, _, [follower, _]) = TestCluster::with_leader().await;
    let term = cluster.group(follower).status().term;
    assert_eq!(cluster.group(follower).transfer_leadership(deadline()).await, Ok(()));
    assert_eq!(cluster.group(follower).status().term, term);

    drop(cluster);
    let single = TestCluster::formed(1).await;
    assert_eq!(
        single.group(0).transfer_leadership(deadline()).await,
        Err(TransferError::NoOtherVoter)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_times_out_without_a_reachable_voter() {
    let (mut cluster, leader, others) = TestCluster::with_leader().await;
    for idx in others {
        cluster.stop(idx).await;
    }
    let min_silence = Duration::from_millis(600);
    let started = Instant::now();
    // Once both followers have missed two heartbeats there is no transfer target, so the deadline passes.
    let is_isolated = |group: &Group| group.status().last_heartbeat_age.is_none_or(|age| age > min_silence);
    cluster.wait_for(leader, "isolated", is_isolated).await;
    let short_deadline = Instant::now() + Duration::from_millis(200);
    let result = cluster.group(leader).transfer_leadership(short_deadline).await;
    assert_eq!(result, Err(TransferError::Deadline));
    time_limit::check("transfer without a successor", started.elapsed(), Duration::from_secs(20));
    for idx in others {
        cluster.start(idx).await;
    }
    cluster.put(leader, "k", "v").await;
}
