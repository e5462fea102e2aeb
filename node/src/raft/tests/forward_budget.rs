//! Tests the leader's per-tenant limit on forwarded writes in flight, which all followers share.

use super::{
    commands::{delete_op, put},
    faulty_disk::DiskMode,
    test_cluster::{TestCluster, deadline},
};
use crate::{
    raft::{ForwardCost, Group, ProposeError},
    state::{Command, Refusal, Response, TenantId},
};

const WRITE_BYTES: u64 = 20 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_tenant_over_its_forward_budget_is_rejected() {
    let (cluster, leader, followers) = TestCluster::with_leader().await;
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
