//! Tests reads that a follower confirms with its own term. Each member's requests pass through a filter.

use std::{sync::Arc, time::Duration};

use openraft::raft::AppendEntriesRequest;
use tokio::{sync::mpsc, time::Instant};

use super::test_cluster::{TestCluster, deadline, get};
use crate::{
    locked::Locked,
    peer::{Lane, PeerRequest, PeerService, Responder, RpcMethod},
    raft::{
        FollowerTerm, Group, MemberChange, ReadPoint,
        core::leader::Leadership,
        engine::encoding::{AppendRequest, ReadIndex, ReadIndexRequest, ReadIndexResponse, RpcBody},
        service::RaftService,
    },
};

#[derive(Default)]
struct Rules {
    /// Drops every request except those for a read index.
    only_reads: bool,
    /// Removes the commit index from appends.
    hides_commits: bool,
    append_delay: Duration,
    term_requests: usize,
    read_requests: usize,
}

impl Rules {
    fn apply(&mut self, mut request: PeerRequest) -> Option<PeerRequest> {
        self.term_requests += usize::from(request.method == RpcMethod::Term);
        self.read_requests += usize::from(request.method == RpcMethod::ReadIndex);
        if self.hides_commits && request.method == RpcMethod::Append {
            let mut append = AppendRequest::decode(request.body).unwrap();
            append.request = AppendEntriesRequest {
                leader_commit: None,
                ..append.request
            };
            request.body = append.encode();
        }
        (!self.only_reads || request.method == RpcMethod::ReadIndex).then_some(request)
    }
}

struct Filter {
    service: RaftService,
    rules: Arc<Locked<Rules>>,
}

impl PeerService for Filter {
    fn serve(&self, request: PeerRequest, reply: Responder) {
        let request = self.rules.lock().apply(request);
        if let Some(request) = request {
            self.service.serve(request, reply);
        }
    }

    fn serve_appends(&self, mut requests: mpsc::Receiver<(PeerRequest, Responder)>) {
        let (passed, appends) = mpsc::channel(1);
        self.service.serve_appends(appends);
        let rules = Arc::clone(&self.rules);
        tokio::spawn(async move {
            while let Some((request, reply)) = requests.recv().await {
                let delay = rules.lock().append_delay;
                tokio::time::sleep(delay).await;
                let request = rules.lock().apply(request);
                if let Some(request) = request
                    && passed.send((request, reply)).await.is_err()
                {
                    return;
                }
            }
        });
    }

    fn is_blank(&self) -> bool {
        self.service.is_blank()
    }
}

fn filter(group: &Group) -> Arc<Locked<Rules>> {
    let rules = Arc::<Locked<Rules>>::default();
    let filter = Filter {
        service: RaftService::new(Arc::clone(&group.parts)),
        rules: Arc::clone(&rules),
    };
    group.parts.core.transport.set_service(Some(Arc::new(filter)));
    rules
}

/// Sends a request for a read index until the leader returns one.
async fn request_index(cluster: &TestCluster, from: usize, leader: usize, checks_term: bool) -> ReadIndexResponse {
    let peer = cluster.group(leader).parts.core.address_of(cluster.members[leader].id).unwrap();
    let request = ReadIndexRequest {
        timeout_ms: 10_000,
        checks_term,
        ..ReadIndexRequest::default()
    };
    let limit = deadline();
    loop {
        let call = cluster
            .transport(from)
            .call(&peer, Lane::Calls, RpcMethod::ReadIndex, request.encode(), limit);
        let response = ReadIndexResponse::decode(call.await.unwrap()).unwrap();
        if response.result != ReadIndex::Retry {
            return response;
        }
    }
}

/// Repeats a read until the follower has the entry. Before that, the read waits for a commit index that the filter removes.
async fn read_without_commit_notice(follower: &Group) -> ReadPoint {
    let limit = deadline();
    loop {
        match follower.read_barrier(Instant::now() + Duration::from_millis(200)).await {
            Ok(point) => return point,
            Err(error) => assert!(Instant::now() < limit, "timed out: {error:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_through_a_follower_needs_no_other_message() {
    let (cluster, leader, followers) = TestCluster::with_stable_leader().await;
    let rules = followers.map(|idx| filter(cluster.group(idx)));
    rules.iter().for_each(|rules| rules.lock().hides_commits = true);
    rules[0].lock().append_delay = Duration::from_millis(20);

    for number in 0..20 {
        let value = number.to_string();
        cluster.put(leader, "k", &value).await;
        let point = read_without_commit_notice(cluster.group(followers[number % 2])).await;
        assert_eq!(get(point, "k").await, Some(value));
    }
    // The leader's own tasks may check its term.
    let term_requests: usize = rules.iter().map(|rules| rules.lock().term_requests).sum();
    assert!(term_requests < 10, "{term_requests} requests for a term");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_asks_a_majority_for_an_earlier_release_a_learner_and_four_voters() {
    let (mut cluster, leader, [follower, _]) = TestCluster::with_stable_leader().await;
    // Whether a member's own term suffices, for a request and for a forwarded connection.
    let suffices = async |cluster: &TestCluster, idx: usize| {
        let response = request_index(cluster, idx, leader, true).await;
        let announced = cluster.group(idx).leader_locator().follower_term();
        let point = cluster.group(leader).leader_locator().forwarded_read(announced);
        [response.unconfirmed.is_some(), point.is_some()]
    };
    assert_eq!(suffices(&cluster, follower).await, [true; 2]);
    assert_eq!(request_index(&cluster, follower, leader, false).await.unconfirmed, None);

    let announced = cluster.group(follower).leader_locator().follower_term();
    let later = FollowerTerm {
        term: announced.term + 1,
        ..announced
    };
    assert!(cluster.group(leader).leader_locator().forwarded_read(later).is_none());

    let added = cluster.add_blank().await;
    cluster.change(leader, MemberChange::AddLearner(cluster.learner(added))).await;
    cluster.put(leader, "k", "v").await;
    assert_eq!(cluster.get(added, "k").await.as_deref(), Some("v"));
    assert_eq!(suffices(&cluster, added).await, [false; 2]);
    assert_eq!(suffices(&cluster, follower).await, [true; 2]);

    let id = cluster.members[added].id;
    let limit = deadline();
    while let Err(error) = cluster.group(leader).change_members(MemberChange::Promote { id }, limit).await {
        assert!(Instant::now() < limit, "timed out: {error:?}");
    }
    assert_eq!(suffices(&cluster, follower).await, [false; 2]);
}

/// The old leader hears nothing of the election. The follower has acknowledged the successor's write, but its reads still go to the old
/// leader, as they do until its status task has run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_has_voted_for_a_successor_reads_nothing_from_the_old_leader() {
    let (cluster, old, others) = TestCluster::with_leader().await;
    cluster.put(old, "k", "old").await;
    let rules = [0, 1, 2].map(|idx| filter(cluster.group(idx)));
    for idx in others {
        assert_eq!(cluster.get(idx, "k").await.as_deref(), Some("old"));
        rules[idx].lock().hides_commits = true;
    }
    let outdated = Leadership {
        is_leader: false,
        ..*cluster.group(old).parts.core.leadership.borrow()
    };

    // Without its tasks, the old leader sends no heartbeats.
    rules[old].lock().only_reads = true;
    cluster.group(old).parts.core.abort_tasks();
    let next = cluster.leader_of(&others).await;
    cluster.put(next, "k", "new").await;

    let follower = cluster.group(others[usize::from(others[0] == next)]);
    follower.parts.core.abort_tasks();
    let follower = follower.with_read_queues();
    let before = rules[old].lock().read_requests;
    let limit = deadline();
    while rules[old].lock().read_requests < before + 10 {
        assert!(Instant::now() < limit, "timed out: the follower does not ask the old leader");
        follower.parts.core.publish_leadership(outdated);
        if let Ok(point) = follower.read_barrier(Instant::now() + Duration::from_millis(200)).await {
            assert_eq!(get(point, "k").await.as_deref(), Some("new"), "a stale read");
        }
    }
}
