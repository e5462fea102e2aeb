//! Tests of account commands in a group: forwarding, the leader's sweep and full disks.

use super::test_cluster::{TestCluster, deadline};
use crate::{
    raft::{Group, ProposeError},
    state::{
        Response, TenantId,
        accounts::{AccountChange, Proof, samples::*},
    },
};

const TENANT: TenantId = TenantId(1);

async fn change(group: &Group, change: AccountChange) -> Result<Response, ProposeError> {
    group.propose(command(TENANT, Proof::None, change), deadline()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_sweeps_expired_tokens_and_sessions_on_all_members() {
    let (cluster, _, [follower, _]) = TestCluster::with_stable_leader().await;
    let changes = [
        create_token(1, 1),
        create_user("ada", 2),
        login("ada", 3, 0, 1),
        create_token(4, u64::MAX),
    ];
    for next in changes {
        let response = change(cluster.group(follower), next).await;
        assert!(matches!(response, Ok(Response::Account(_))), "{response:?}");
    }
    let is_swept = |group: &Group| {
        let view = group.parts.core.views.latest();
        view.has_token(TENANT, 4).unwrap() && !view.has_token(TENANT, 1).unwrap() && !view.has_session(TENANT, "ada", 3).unwrap()
    };
    for idx in cluster.running() {
        cluster.wait_for(idx, "rid of expired credentials", is_swept).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_reject_only_new_tokens_and_users() {
    let (cluster, _, followers) = TestCluster::with_stable_leader().await;
    let group = cluster.group(followers[0]);
    for next in [create_token(1, u64::MAX), create_token(2, u64::MAX), create_user("ada", 3)] {
        change(group, next).await.unwrap();
    }
    for idx in followers {
        cluster.set_free_space(idx, 0);
    }
    let repeated = command(TENANT, Proof::None, create_token(1, u64::MAX));
    cluster
        .propose_until(followers[0], repeated, |result| *result == Err(ProposeError::NoSpace))
        .await;
    assert_eq!(change(group, create_user("bob", 4)).await, Err(ProposeError::NoSpace));
    let allowed = [
        login("ada", 5, 0, u64::MAX),
        refresh("ada", 5, 5, 6, 0),
        logout("ada", 5),
        update_user("ada", None, Some("second"), None),
        delete_user("ada"),
        AccountChange::DeleteToken { id: 1 },
        AccountChange::DeleteAllTokens,
    ];
    for next in allowed {
        let response = change(group, next.clone()).await;
        assert!(matches!(response, Ok(Response::Account(_))), "{next:?}: {response:?}");
    }
}
