//! Tests the guarantees of each read consistency level, also while members are isolated.

use std::time::Duration;

use openraft::raft::{VoteRequest, VoteResponse};
use tokio::time::Instant;

use super::{
    commands::{put, put_with_ttl},
    early_elections::settle,
    test_cluster::{TestCluster, deadline, get, is_put, read},
    workload::Workload,
};
use crate::{
    peer::{Lane, PeerAddress, RpcMethod},
    raft::{
        Barrier, ForwardCost, Group, NotFullyApplied, ProposeError, ReadError,
        engine::{
            encoding::RpcBody,
            types::{Types, log_id, vote},
        },
    },
    state::{OpResponse, PutResult, Response, Ttl},
};

fn short_deadline() -> Instant {
    Instant::now() + Duration::from_millis(300)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_member_reports_staleness_and_fails_fresh_reads() {
    let (cluster, leader, [isolated, other]) = TestCluster::with_stable_leader().await;
    let old = cluster.put(leader, "k", "old").await;
    cluster.group(isolated).wait_revision(old, deadline()).await.unwrap();
    cluster.wait_for(isolated, "fresh", is_fresh).await;
    cluster.transport(isolated).close_and_wait().await;
    let new = cluster.put(leader, "k", "new").await;
    let written = Instant::now();

    let group = cluster.group(isolated);
    loop {
        let since = written.elapsed();
        let point = group.local_read().unwrap();
        let age = point.age.unwrap();
        assert!(age >= since, "it reports {age:?}, but has missed a write for {since:?}");
        assert_eq!(get(point, "k").await.as_deref(), Some("old"));
        if since > Duration::from_secs(1) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(group.read_barrier(short_deadline()).await.is_err());
    assert!(group.read_barrier_for(None, Barrier::Lease, short_deadline()).await.is_err());
    assert_eq!(group.wait_revision(new, short_deadline()).await, Err(ReadError::Deadline));

    for idx in [leader, other] {
        cluster.group(idx).wait_revision(new, deadline()).await.unwrap();
        cluster.wait_for(idx, "fresh again", is_fresh).await;
        let leased = cluster.group(idx).read_barrier_for(None, Barrier::Lease, deadline()).await;
        for point in [cluster.group(idx).local_read(), leased] {
            assert_eq!(get(point.unwrap(), "k").await.as_deref(), Some("new"));
        }
    }
}

fn is_fresh(group: &Group) -> bool {
    let age = group.local_read().ok().and_then(|point| point.age);
    age.is_some_and(|age| age < Duration::from_secs(1))
}

/// The reported staleness bound always holds, even on an isolated leader that has not noticed its isolation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_read_includes_all_writes_older_than_its_age() {
    let (cluster, leader, [other, _]) = TestCluster::with_leader().await;
    let readers = Workload::start([0, 1, 2].map(|idx| cluster.group(idx).clone()), |group, _| async move {
        let started = Instant::now();
        let read = group.local_read().map(|point| (started, point.view.revision(), point.age));
        tokio::time::sleep(Duration::from_millis(1)).await;
        read.ok()
    });
    let writer = cluster.spawn_writers(&[other], "w");
    writer.wait_for_more(100).await;
    cluster.isolate(leader);
    // Long enough for the isolated leader to miss many writes and to serve reads meanwhile.
    writer.wait_for_more(kvfleet_harness::cases::count(100, 300)).await;
    readers.wait_for_more(51).await;
    let writes = writer.finish().await.into_iter().flatten();
    let acknowledged: Vec<_> = writes.filter_map(|write| Some((write.finished, write.revision()?))).collect();
    // The one writer is sequential, so both the times and the revisions ascend.
    let last_before = |limit: Instant| acknowledged[..acknowledged.partition_point(|(time, _)| *time < limit)].last();

    let mut behind = 0;
    for (idx, reads) in readers.finish().await.into_iter().enumerate() {
        let mut last = 0;
        let mut reads_with_age = 0;
        for (started, revision, age) in reads.into_iter().flatten() {
            assert!(revision >= last, "a member's revision went backwards");
            last = revision;
            let age = age.unwrap();
            reads_with_age += 1;
            let required = last_before(started - age);
            assert!(
                required.is_none_or(|(_, required)| *required <= revision),
                "member {idx} reported {age:?} at revision {revision}, but {required:?} was acknowledged earlier"
            );
            behind += usize::from(last_before(started).is_some_and(|(_, newest)| *newest > revision));
        }
        assert!(reads_with_age > 50, "member {idx} reported its age only {reads_with_age} times");
    }
    assert!(behind > 0, "no read was ever behind: any age would have passed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_for_another_term_is_neither_proposed_nor_forwarded() {
    let (cluster, leader, others) = TestCluster::with_leader().await;
    for member in [leader, others[0]] {
        let cost = ForwardCost {
            only_in_term: Some(0),
            ..ForwardCost::default()
        };
        let result = cluster.group(member).propose_with_cost(put("k", "v"), cost, deadline()).await;
        assert!(matches!(result, Err(ProposeError::NoLeader { .. })), "{result:?}");
    }
}

/// A leader that has been deposed without noticing serves lease reads only until its lease expires, and no quorum reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deposed_leader_serves_no_fresh_reads() {
    let (cluster, leader, others) = TestCluster::with_leader().await;
    cluster.put(leader, "k", "old").await;
    let barriers = [Barrier::Lease, Barrier::Quorum];
    let targets = barriers.map(|barrier| (cluster.group(leader).clone(), barrier));
    let readers = Workload::start(targets, |(group, barrier), _| async move {
        let started = Instant::now();
        let point = read(&group, barrier, started + Duration::from_millis(100)).await;
        (started, point.is_ok())
    });
    readers.wait_for_more(20).await;
    cluster.isolate(leader);
    let isolated_at = Instant::now();
    let next = cluster.leader_of(&others).await;
    cluster.put(next, "k", "new").await;
    let replaced = Instant::now();
    // Each read now blocks for 100 ms.
    readers.wait_for_more(5).await;
    // Lease reads are served for 150 ms after the last acknowledgement by a quorum. The rest is a margin for a busy machine.
    let max_delay = [600, 300].map(Duration::from_millis);
    for ((reads, barrier), max_delay) in readers.finish().await.into_iter().zip(barriers).zip(max_delay) {
        assert!(
            reads.iter().any(|(started, served)| *served && *started < isolated_at),
            "no read was served before the isolation"
        );
        assert!(reads.iter().any(|(started, _)| *started > replaced));
        let last = reads
            .iter()
            .filter(|(_, served)| *served)
            .map(|(started, _)| *started)
            .max()
            .unwrap();
        let served = last.saturating_duration_since(isolated_at);
        let written = replaced - isolated_at;
        println!("{barrier:?}: last read {served:?} after the isolation, first write of the new leader {written:?} after it");
        assert!(last < replaced, "{barrier:?}");
        assert!(last < isolated_at + max_delay, "{barrier:?}: served {served:?} after the isolation");
    }
}

/// A restarted member has forgotten which leader holds a lease from it, so it waits one full lease before it votes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_follower_grants_no_vote_for_one_lease() {
    let mut cluster = TestCluster::formed(3).await;
    let (_, followers) = settle(&cluster).await;
    let [voter, candidate] = followers.try_into().unwrap();
    for idx in 0..3 {
        cluster.stop((voter + idx) % 3).await;
    }
    let before_start = Instant::now();
    cluster.start(voter).await;
    // Send the request with the identity of another, stopped member.
    let transport = cluster.standalone_transport(candidate).await;
    let id = cluster.members[voter].id;
    let address = cluster.members[voter].address.clone();
    let peer = PeerAddress { id, address };
    let candidate_vote = vote(1_000, cluster.members[candidate].id, false);
    let request = VoteRequest::<Types>::new(candidate_vote, Some(log_id(1_000, 1_000_000))).encode();
    let request_pre_vote = async || {
        let result = transport
            .call(&peer, Lane::Control, RpcMethod::PreVote, request.clone(), deadline())
            .await;
        result.is_ok_and(|body| VoteResponse::<Types>::decode(body).unwrap().vote_granted)
    };
    let limit = deadline();
    while !request_pre_vote().await {
        assert!(Instant::now() < limit, "timed out");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let voted = before_start.elapsed();
    assert!(voted >= Duration::from_millis(600), "it voted {voted:?} after its start");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_for_revision_gives_read_your_writes_on_every_member() {
    let cluster = TestCluster::stable(3).await;
    let mut behind = 0;
    for number in 0..100_usize {
        let value = number.to_string();
        let revision = cluster.put(number % 3, "k", &value).await;
        for idx in 0..3 {
            behind += u32::from(cluster.group(idx).local_read().unwrap().view.revision() < revision);
            cluster.group(idx).wait_revision(revision, deadline()).await.unwrap();
            assert_eq!(get(cluster.group(idx).local_read().unwrap(), "k").await, Some(value.clone()));
        }
    }
    assert!(behind > 0, "no member was ever behind: not waiting would have passed too");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_applied_by_all_voters_is_in_every_local_read() {
    let (mut cluster, leader, [offline, _]) = TestCluster::with_stable_leader().await;
    let mut behind = 0;
    for number in 0..100_usize {
        let value = number.to_string();
        let revision = cluster.put(number % 3, "k", &value).await;
        behind += (0..3)
            .filter(|idx| cluster.group(*idx).local_read().unwrap().view.revision() < revision)
            .count();
        cluster
            .group((number + 1) % 3)
            .wait_all_applied(revision, deadline())
            .await
            .unwrap();
        for idx in 0..3 {
            let found = get(cluster.group(idx).local_read().unwrap(), "k").await;
            assert_eq!(found.as_ref(), Some(&value), "on {idx}");
        }
    }
    assert!(behind > 0, "no member was ever behind: not waiting would have passed too");

    cluster.stop(offline).await;
    let revision = cluster.put(leader, "k", "without one").await;
    let started = Instant::now();
    let waited = cluster.group(leader).wait_all_applied(revision, short_deadline()).await;
    assert_eq!(waited, Err(NotFullyApplied { missing: 1, voters: 3 }));
    assert!(started.elapsed() >= Duration::from_millis(300));
    assert_eq!(cluster.get(leader, "k").await.as_deref(), Some("without one"));

    // A caller with a longer deadline succeeds once the member is back.
    let group = cluster.group(leader).clone();
    let waiting = tokio::spawn(async move { group.wait_all_applied(revision, deadline()).await });
    cluster.start(offline).await;
    assert_eq!(waiting.await.unwrap(), Ok(()));
    cluster.wait_for(offline, "serving reads", |group| group.local_read().is_ok()).await;
    let found = get(cluster.group(offline).local_read().unwrap(), "k").await;
    assert_eq!(found.as_deref(), Some("without one"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn linearizable_read_on_follower_is_never_stale() {
    let (cluster, leader, followers) = TestCluster::with_stable_leader().await;
    let mut behind = 0;
    for number in 0..kvfleet_harness::cases::count(100, 300_u32) {
        let value = number.to_string();
        let revision = cluster.put(leader, "k", &value).await;
        // Count how often the follower lags before the barrier. If it never did, the barrier would be untested.
        let follower = cluster.group(followers[number as usize % 2]);
        behind += u32::from(follower.local_read().unwrap().view.revision() < revision);
        let point = follower.read_barrier(deadline()).await.unwrap();
        assert!(point.view.revision() >= revision);
        assert_eq!(get(point, "k").await, Some(value));
    }
    assert!(
        behind > 0,
        "no follower was ever behind: reading without the barrier would have passed too"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_readers_see_their_own_writes() {
    let cluster = TestCluster::stable(3).await;
    let read = |group: Group, number| async move {
        for round in 0..10 {
            let key = format!("k{number}");
            let value = format!("{round}");
            let result = group.propose(put(&key, &value), deadline()).await;
            assert!(is_put(&result), "{result:?}");
            assert_eq!(get(group.read_barrier(deadline()).await.unwrap(), &key).await, Some(value));
        }
    };
    cluster.run_clients(60, read).await;
}

/// A record that one reader saw as expired is absent for every later reader, on any member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_record_does_not_reappear() {
    let cluster = TestCluster::formed(3).await;
    let result = cluster
        .group(0)
        .propose(put_with_ttl("brief", "v", Ttl::For(1_000)), deadline())
        .await;
    let Ok(Some(OpResponse::Put(PutResult {
        expires_at_ms: Some(expires),
        ..
    }))) = result.as_ref().map(Response::single_result)
    else {
        panic!("{result:?}")
    };
    let mut expired = false;
    let limit = deadline();
    for idx in (0..3).cycle() {
        let point = cluster.group(idx).read_barrier(deadline()).await.unwrap();
        let now_ms = point.now_ms;
        let found = get(point, "brief").await;
        assert!(!(expired && found.is_some()), "the record reappeared on member {idx}");
        assert!(found.is_some() || now_ms >= expires, "the record expired early");
        if found.is_none() && expired {
            break;
        }
        expired = found.is_none();
        assert!(tokio::time::Instant::now() < limit, "timed out");
    }
}
