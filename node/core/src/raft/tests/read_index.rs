//! Tests the rules that let a linearizable read use the leader's applied index and a check of terms.

use std::time::Duration;

use tokio::time::timeout;

use super::{
    commands::put,
    faulty_disk::DiskMode,
    test_cluster::{TIMEOUT, TestCluster, deadline},
};
use crate::{
    log::Vote,
    raft::{
        Group,
        read::term_check::{TermCheck, own_term},
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_that_the_leader_has_not_applied_is_invisible_and_delays_no_read() {
    let (cluster, leader, followers) = TestCluster::with_stable_leader().await;
    cluster.disable_election_timers(&[0, 1, 2]);
    cluster.put(leader, "k", "old").await;
    let before = cluster.group(leader).status();
    // The followers are a quorum, but the leader applies only what it has on disk.
    cluster.faults(leader).set(DiskMode::Hung);
    let group = cluster.group(leader).clone();
    let write = tokio::spawn(async move { group.propose(put("k", "new"), deadline()).await });
    let has_successor = || followers.iter().any(|idx| cluster.group(*idx).status().term > before.term);
    let is_committed = |group: &Group| group.status().committed_index > before.last_log_index || has_successor();
    cluster.wait_for(leader, "committing", is_committed).await;
    let at_once = (cluster.get(followers[0], "k").await, has_successor());
    // Heartbeats carry a commit index too.
    tokio::time::sleep(Duration::from_millis(250)).await;
    let later = (cluster.get(followers[1], "k").await, has_successor());
    cluster.faults(leader).set(DiskMode::Healthy);
    write.abort();
    // A long pause of this process lets the stalled leader hand over, and its successor applies the entry.
    for (value, was_replaced) in [at_once, later] {
        assert!(value.as_deref() == Some("old") || was_replaced, "{value:?}");
    }
}

/// Records a vote for the next term behind openraft's back, so that the leader does not hear of it in any other way.
fn vote_in_next_term(group: &Group) {
    let core = &group.parts.core;
    let vote = Vote {
        term: own_term(core) + 1,
        voted_for: Some(7),
        committed: false,
    };
    core.wal.save_vote(vote, Box::new(Result::unwrap));
}

async fn confirms(group: &Group) -> bool {
    TermCheck::default().confirm(&group.parts.core).await.is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn term_check_needs_a_majority_without_a_higher_term() {
    for (voters, first, second) in [(4, 1, 2), (3, 1, 0)] {
        let cluster = TestCluster::formed(voters).await;
        cluster.disable_election_timers(&cluster.running());
        let leader = cluster.leader().await;
        vote_in_next_term(cluster.group((leader + first) % voters));
        let confirmed = async {
            // A check times out if this process is paused.
            while !confirms(cluster.group(leader)).await {
                tokio::task::yield_now().await;
            }
        };
        timeout(TIMEOUT, confirmed).await.expect("one higher term leaves a majority");
        vote_in_next_term(cluster.group((leader + second) % voters));
        assert!(!confirms(cluster.group(leader)).await, "two of {voters} voters have a higher term");
    }
}
