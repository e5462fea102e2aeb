//! Tests changes of leadership: the loss of the leader or of the quorum, and leadership transfer.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{
    commands::put,
    test_cluster::{TIMEOUT, TestCluster, deadline, get, is_put, is_unknown, read},
    workload::{Workload, WriteAttempt, acknowledged, all_acknowledged},
};
use crate::{
    raft::{Barrier, Group, TransferError},
    time_limit,
};

/// Returns the longest interval without an acknowledged write.
fn longest_gap(writes: &[WriteAttempt]) -> Duration {
    let written = writes.iter().filter(|write| is_put(&write.result)).map(|write| write.finished);
    let previous = [writes[0].started].into_iter().chain(written.clone());
    written.zip(previous).map(|(next, last)| next - last).max().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_failure_loses_no_acknowledged_write() {
    let mut cluster = TestCluster::formed(3).await;
    let mut written = BTreeMap::new();
    let mut longest = Duration::ZERO;
    for round in 0..3 {
        let leader = cluster.leader().await;
        let [one, other] = [1, 2].map(|next| (leader + next) % 3);
        let writers = cluster.spawn_writers(&[one, one, other, other], &format!("round {round}/"));
        writers.wait_for_more(15).await;
        cluster.stop(leader).await;
        writers.wait_for_more(15).await;
        let writes = writers.finish().await;
        longest = writes.iter().map(|writes| longest_gap(writes)).max().unwrap().max(longest);
        written.extend(acknowledged(writes));
        cluster.assert_contains(&written).await;
        cluster.start(leader).await;
        cluster.assert_contains(&written).await;
    }
    time_limit::check(
        "longest gap between acknowledged writes of one writer",
        longest,
        Duration::from_secs(10),
    );
}

/// A proposal does not wait for its deadline, because the loss of the leader is detected much earlier.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_proposals_complete_when_leader_stops() {
    let (mut cluster, leader, _) = TestCluster::with_leader().await;
    let far_deadline = Instant::now() + Duration::from_secs(300);
    let in_flight: Vec<_> = (0..300)
        .map(|number| {
            let group = cluster.group(number % 3).clone();
            tokio::spawn(async move {
                let key = format!("u{number}");
                (number, group.propose(put(&key, "v"), far_deadline).await)
            })
        })
        .collect();
    cluster.stop(leader).await;
    let started = Instant::now();
    let mut acknowledged = BTreeMap::new();
    for proposal in in_flight {
        let completed = tokio::time::timeout_at(started + Duration::from_secs(20), proposal).await;
        let (number, result) = completed.expect("a response long before the deadline").unwrap();
        match result {
            Ok(_) => drop(acknowledged.insert(format!("u{number}"), "v".to_owned())),
            Err(error) => assert!(is_unknown(&error) || number % 3 == leader, "{number}: {error:?}"),
        }
    }
    cluster.leader().await;
    cluster.assert_contains(&acknowledged).await;
}

/// A leader that has lost its quorum reports an unknown outcome within two leases and an election timeout. The group resumes when the
/// others return.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_is_acknowledged_without_quorum() {
    let (mut cluster, leader, others) = TestCluster::with_leader().await;
    cluster.put(leader, "before", "v").await;
    for idx in others {
        cluster.stop(idx).await;
    }
    let started = Instant::now();
    let result = cluster
        .group(leader)
        .propose(put("cut off", "v"), started + Duration::from_secs(300));
    let result = tokio::time::timeout(Duration::from_secs(20), result).await;
    // A write proposed before the lease expired fails quickly with an unknown outcome. A later one is not proposed, and waits for a quorum.
    if let Ok(result) = result {
        assert!(is_unknown(&result.clone().unwrap_err()), "{result:?}");
    }
    let short_deadline = Instant::now() + Duration::from_millis(500);
    assert!(cluster.group(leader).read_barrier(short_deadline).await.is_err());
    cluster.wait_for(leader, "unready", |group| !group.is_ready()).await;
    for idx in others {
        cluster.start(idx).await;
    }
    cluster.put(leader, "after", "v").await;
    assert_eq!(cluster.get(others[0], "before").await.as_deref(), Some("v"));
    assert_eq!(cluster.get(others[1], "after").await.as_deref(), Some("v"));
}

/// A failed log stops the member. It reports the reason and fails all pending requests, and the others continue without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_failed_log_reports_it_and_is_replaced() {
    let (mut cluster, leader, _) = TestCluster::with_leader().await;
    cluster.put(leader, "before", "v").await;
    cluster.close_log(leader).await;
    let group = cluster.group(leader).clone();
    let far_deadline = Instant::now() + Duration::from_secs(300);
    let pending = tokio::spawn(async move { group.propose(put("under way", "v"), far_deadline).await });
    let reason = tokio::time::timeout(TIMEOUT, cluster.group(leader).failed()).await.unwrap();
    assert!(!reason.is_empty());
    let result = tokio::time::timeout(TIMEOUT, pending).await.unwrap().unwrap();
    assert!(is_unknown(result.as_ref().unwrap_err()), "{result:?}");
    assert!(!cluster.group(leader).is_ready());
    assert!(cluster.group(leader).local_read().is_err());
    cluster.stop(leader).await;
    let next = cluster.leader().await;
    cluster.put(next, "after", "v").await;
    assert_eq!(cluster.get(next, "before").await.as_deref(), Some("v"));
}

/// A read is retried on the next leader as soon as there is one, whether the connection to the old one broke or went silent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_reads_complete_when_leader_is_lost() {
    for barrier in [Barrier::Quorum, Barrier::Lease] {
        let (cluster, leader, others) = TestCluster::with_leader().await;
        cluster.put(leader, "k", "v").await;
        let groups = (0..20).map(|number| cluster.group(others[number % 2]).clone());
        let readers = Workload::start(groups, move |group, _| async move {
            let started = Instant::now();
            let point = read(&group, barrier, started + Duration::from_secs(300)).await;
            assert_eq!(get(point.unwrap(), "k").await.as_deref(), Some("v"));
            started.elapsed()
        });
        readers.wait_for_more(3).await;
        cluster.isolate(leader);
        cluster.leader_of(&others).await;
        readers.wait_for_more(3).await;
        let longest = readers.finish().await.into_iter().flatten().max().unwrap();
        time_limit::check(&format!("{barrier:?}: slowest read"), longest, Duration::from_secs(10));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_needs_no_election_timeout_and_fails_no_write() {
    let cluster = TestCluster::stable(3).await;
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
        time_limit::check("leadership transfer", elapsed, Duration::from_millis(900));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_campaigns_again_if_its_transfer_has_no_effect() {
    let (mut cluster, leader, [target, other]) = TestCluster::with_leader().await;
    cluster.disable_election_timers(&[other]);
    cluster.stop(target).await;
    let group = cluster.group(leader);
    let term = group.status().term;
    group
        .parts
        .core
        .raft
        .trigger()
        .transfer_leader(cluster.members[target].id)
        .await
        .unwrap();
    cluster.wait_for(leader, "in a new term", |group| group.status().term > term).await;
    cluster.put(other, "k", "v").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_is_noop_on_follower_and_fails_on_single_member() {
    let (cluster, _, [follower, _]) = TestCluster::with_stable_leader().await;
    let term = cluster.group(follower).status().term;
    assert_eq!(cluster.group(follower).transfer_leadership(deadline()).await, Ok(()));
    assert_eq!(cluster.group(follower).status().term, term);

    drop(cluster);
    let single = TestCluster::stable(1).await;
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
