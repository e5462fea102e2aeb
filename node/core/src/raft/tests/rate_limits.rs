//! Tests the limits of a tenant that all members share: its rate limit, and the leader's limit on its forwarded writes in flight.

use std::time::Duration;

use kvfleet_api::tenant::RateLimit;

use super::{
    commands::{delete_op, put, put_tenant},
    faulty_disk::DiskMode,
    test_cluster::{TestCluster, deadline},
};
use crate::{
    fixtures::request_rate,
    limits::rate::RateScope,
    raft::{Barrier, ForwardCost, Group, ProposeError, ReadError},
    state::{Command, Refusal, Response, TenantId},
};

const TENANT: TenantId = TenantId(1);
const BURST: u64 = 60;
const LOW_RATE: RateLimit = request_rate(10, BURST);

/// Forms a group whose tenant `t` has this rate limit. Also returns the leader.
async fn cluster_with_limit(rate: RateLimit) -> (TestCluster, usize) {
    let (cluster, leader, _) = TestCluster::with_stable_leader().await;
    let Command::PutTenant { name, mut config } = put_tenant("t", 2) else {
        unreachable!()
    };
    config.limits.rate_limit = rate;
    let result = cluster.group(0).propose(Command::PutTenant { name, config }, deadline()).await;
    let Ok(Response::Tenant(status)) = result else {
        panic!("{result:?}")
    };
    for idx in 0..3 {
        cluster.group(idx).wait_revision(status.revision, deadline()).await.unwrap();
    }
    (cluster, leader)
}

/// Admits a read as the data port does. Returns whether it was served.
async fn read(group: &Group) -> bool {
    if group.rates().try_acquire(TENANT, &LOW_RATE, RateScope::Leader).is_err() {
        return false;
    }
    match group.read_barrier_for(Some(TENANT), Barrier::Quorum, deadline()).await {
        Ok(_) => true,
        Err(ReadError::RateLimited(_)) => false,
        Err(error) => panic!("{error}"),
    }
}

/// Admits a write as the data port does. Returns whether it was served.
async fn write(group: &Group) -> bool {
    if group.rates().try_acquire(TENANT, &LOW_RATE, RateScope::Leader).is_err() {
        return false;
    }
    match group.propose_with_cost(put("k", "v"), ForwardCost::request(2), deadline()).await {
        Ok(_) => true,
        Err(ProposeError::RateLimited(_)) => false,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rate_limit_is_shared_by_all_members() {
    let (cluster, _) = cluster_with_limit(LOW_RATE).await;
    let started = tokio::time::Instant::now();
    let mut served = 0;
    // Send ten times the burst through every member: reads concurrently, writes sequentially.
    for round in 0..10 {
        for idx in 0..3 {
            let group = cluster.group(idx);
            let reads = (0..BURST / 2).map(|_| read(group));
            served += futures::future::join_all(reads).await.into_iter().filter(|served| *served).count() as u64;
            for _ in 0..BURST / 2 {
                served += u64::from(write(group).await);
            }
        }
        let max_served = BURST + 10 * (started.elapsed().as_secs() + 1);
        assert!(
            (BURST..=max_served).contains(&served) || round == 0,
            "{served} of at most {max_served}"
        );
    }
}

/// The leader rejects a request that a follower admitted, and the follower then throttles locally.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_learns_of_exhausted_limit_from_leader() {
    let slowest = request_rate(1, 1_000);
    let (cluster, leader) = cluster_with_limit(slowest).await;
    let [one, other] = [1, 2].map(|next| cluster.group((leader + next) % 3));
    while cluster
        .group(leader)
        .rates()
        .try_acquire(TENANT, &slowest, RateScope::Leader)
        .is_ok()
    {}
    let remaining = |group: &Group| group.rates().status(TENANT, &slowest, RateScope::Leader).requests.remaining;
    assert_eq!((remaining(one), remaining(other)), (1_000, 1_000));
    let refused = async {
        while !matches!(
            one.read_barrier_for(Some(TENANT), Barrier::Lease, deadline()).await,
            Err(ReadError::RateLimited(_))
        ) {}
        while !matches!(
            other.propose_with_cost(put("k", "v"), ForwardCost::request(2), deadline()).await,
            Err(ProposeError::RateLimited(_))
        ) {}
    };
    tokio::time::timeout(Duration::from_secs(30), refused).await.unwrap();
    assert!(remaining(one) < 30 && remaining(other) < 30);
    // Neither a part of an already admitted request nor another tenant is throttled.
    one.read_barrier(deadline()).await.unwrap();
    one.propose_with_cost(put("k", "v"), ForwardCost::part(2), deadline())
        .await
        .unwrap();
    one.read_barrier_for(Some(TenantId(2)), Barrier::Quorum, deadline()).await.unwrap();
}

/// A follower reports the bytes of earlier reads to the leader with its next read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_read_on_followers_count_at_the_leader() {
    let bytes = RateLimit {
        bytes_per_second: Some(1 << 20),
        ..RateLimit::HIGHEST
    };
    let (cluster, leader) = cluster_with_limit(bytes).await;
    let [one, other] = [1, 2].map(|next| cluster.group((leader + next) % 3));
    for group in [one, other] {
        group.rates().try_acquire(TENANT, &bytes, RateScope::Leader).unwrap();
        group.read_barrier_for(Some(TENANT), Barrier::Quorum, deadline()).await.unwrap();
    }
    one.charge_bytes(TENANT, RateScope::Leader, 0, 1 << 30);
    assert!(one.read_barrier_for(Some(TENANT), Barrier::Quorum, deadline()).await.is_err());
    let refused = other.read_barrier_for(Some(TENANT), Barrier::Quorum, deadline()).await;
    assert!(matches!(refused, Err(ReadError::RateLimited(throttled)) if throttled.retry_after > Duration::from_secs(5)));
}

const WRITE_BYTES: u64 = 20 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_tenant_over_its_forward_budget_is_rejected() {
    let (cluster, leader, followers) = TestCluster::with_stable_leader().await;
    let holds_over = |bytes: u64| move |group: &Group| group.parts.writes.forwarded_bytes() > bytes;
    let forward = |idx: usize, command: Command| {
        let group = cluster.group(idx).clone();
        tokio::spawn(async move { group.propose_with_cost(command, ForwardCost::part(WRITE_BYTES), deadline()).await })
    };
    // No write can commit while the followers' disks hang, but heartbeats continue.
    for idx in followers {
        cluster.faults(idx).set(DiskMode::Hung);
    }
    let first = forward(followers[0], put("a", "v"));
    cluster.wait_for(leader, "holding the first", holds_over(0)).await;
    assert!(holds_over(WRITE_BYTES)(cluster.group(leader)));
    let second = forward(followers[1], put("b", "v"));
    cluster.wait_for(leader, "holding both", holds_over(2 * WRITE_BYTES)).await;
    for idx in followers {
        let third = cluster
            .group(idx)
            .propose_with_cost(put("c", "v"), ForwardCost::part(WRITE_BYTES), deadline())
            .await;
        assert_eq!(third, Err(ProposeError::Overloaded), "by member {idx}");
    }
    let other = forward(followers[0], Command::single(TenantId(2), delete_op("a")));
    cluster
        .wait_for(leader, "holding another tenant's write", holds_over(3 * WRITE_BYTES))
        .await;

    for idx in followers {
        cluster.faults(idx).set(DiskMode::Healthy);
    }
    for pending in [first, second] {
        let result = pending.await.unwrap();
        assert!(matches!(result, Ok(Response::Written { .. })), "{result:?}");
    }
    // The write reached the state machine, which has no such tenant.
    assert_eq!(other.await.unwrap(), Ok(Response::Refused(Refusal::TenantUnknown)));
    let is_empty = |group: &Group| group.parts.writes.forwarded_bytes() == 0;
    cluster.wait_for(leader, "holding nothing", is_empty).await;
    let again = cluster
        .group(followers[0])
        .propose_with_cost(put("c", "v"), ForwardCost::part(WRITE_BYTES), deadline())
        .await;
    assert!(matches!(again, Ok(Response::Written { .. })), "{again:?}");
}
