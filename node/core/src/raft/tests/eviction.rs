//! Tests that the leader picks eviction victims in LRU order, including reads served by other members.

use std::sync::Arc;

use kvfleet_api::tenant::Eviction;

use super::{
    commands::{put, put_tenant},
    test_cluster::{TestCluster, deadline},
};
use crate::{
    raft::Group,
    state::{Capacity, Command, Response, TenantId},
};

const TENANT: TenantId = TenantId(1);

/// Forms a group whose tenant `t` is a cache filled by `a`, `b` and `c`. Also returns the leader and the followers.
async fn full_cache() -> (TestCluster, usize, [usize; 2]) {
    let (cluster, leader, followers) = TestCluster::with_stable_leader().await;
    // A new leader would not know the reads that were reported to this one.
    cluster.disable_election_timers(&[0, 1, 2]);
    set_quota(cluster.group(leader), 2, 3).await;
    for key in ["a", "b", "c"] {
        cluster.group(leader).propose(put(key, "v"), deadline()).await.unwrap();
    }
    (cluster, leader, followers)
}

async fn set_quota(group: &Group, generation: u64, quota_keys: u64) {
    let Command::PutTenant { name, mut config } = put_tenant("t", generation) else {
        unreachable!()
    };
    config.limits.eviction = Eviction::LeastRecentlyUsed;
    config.limits.quota_keys = quota_keys;
    let result = group.propose(Command::PutTenant { name, config }, deadline()).await;
    assert!(matches!(result, Ok(Response::Tenant(_))), "{result:?}");
}

/// Records a read as the data port does.
async fn read(group: &Group, key: &str) {
    let view = group.read_barrier(deadline()).await.unwrap().view;
    group.record_read(TENANT, key, view.revision());
}

/// Returns the key that one more record would evict. Do not poll it: after `MAX_SHARING_WRITES` calls, the result depends on when
/// the reservations of earlier calls expire.
async fn next_victim(group: &Group) -> String {
    let needed = Capacity { records: 1, bytes: 2 };
    let victims = group.victims(TENANT, needed, vec!["d".to_owned()], deadline()).await.unwrap();
    victims.into_iter().next().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_read_only_on_a_follower_is_not_evicted() {
    let (cluster, leader, [querying, other]) = full_cache().await;
    // Stop this follower's background reports. One could take the read below, and reach the leader after the query.
    let revision = cluster.group(querying).read_barrier(deadline()).await.unwrap().view.revision();
    cluster.group(querying).parts.core.abort_tasks();
    let is_stopped = |group: &Group| Arc::strong_count(&group.parts.evictor) == 1;
    cluster.wait_for(querying, "without background reports", is_stopped).await;

    assert_eq!(next_victim(cluster.group(leader)).await, "a");
    assert_eq!(next_victim(cluster.group(other)).await, "a", "the follower queries the leader");
    // A follower's query for victims reports its recent reads at once.
    cluster.group(querying).record_read(TENANT, "a", revision);
    assert_eq!(next_victim(cluster.group(querying)).await, "b");
    assert_eq!(next_victim(cluster.group(leader)).await, "b");
    // Without such a query, it reports them in the background. A report that times out is not resent, so the read is repeated.
    let is_reported = |group: &Group| {
        cluster.group(other).record_read(TENANT, "b", revision);
        group.parts.core.recency.last_read(TENANT, "b").is_some()
    };
    cluster.wait_for(leader, "aware of the read", is_reported).await;
    assert_eq!(next_victim(cluster.group(leader)).await, "c");
    let Command::Write(mut write) = put("d", "v") else { unreachable!() };
    write.victims = vec![next_victim(cluster.group(other)).await];
    cluster.group(other).propose(Command::Write(write), deadline()).await.unwrap();
    let mut remaining = Vec::new();
    for key in ["a", "b", "c", "d"] {
        remaining.extend(cluster.get(leader, key).await.map(|_| key));
    }
    assert_eq!(remaining, ["a", "b", "d"]);
}

/// Eviction must not wait for a write: one that needs more space than it may evict would never succeed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cache_shrinks_when_quota_is_lowered() {
    let (cluster, leader, _) = full_cache().await;
    read(cluster.group(leader), "a").await;
    set_quota(cluster.group(leader), 3, 1).await;
    let shrunk = |group: &Group| group.parts.core.views.peek().shortfall(TENANT, Capacity::default()) == Capacity::default();
    cluster.wait_for(leader, "within its quota", shrunk).await;
    let mut remaining = Vec::new();
    for key in ["a", "b", "c"] {
        remaining.extend(cluster.get(leader, key).await.map(|_| key));
    }
    assert_eq!(remaining, ["a"], "the most recently used key stays");
}
