//! Tests that linearizable reads see all previously acknowledged writes.

use super::{
    commands::{put, put_with_ttl},
    test_cluster::{TestCluster, deadline, get, is_put},
};
use crate::{
    raft::Group,
    state::{OpResponse, PutResult, Response, Ttl},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn linearizable_read_on_follower_is_never_stale() {
    let (cluster, leader, followers) = TestCluster::with_leader().await;
    let mut behind = 0;
    for number in 0..kvfleet_local_cluster::cases::count(100, 300_u32) {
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
    let cluster = TestCluster::formed(3).await;
    let read = |group: Group, number| async move {
        for round in 0..10 {
            let (key, value) = (format!("k{number}"), format!("{round}"));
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
        assert!(tokio::time::Instant::now() < limit);
    }
}
