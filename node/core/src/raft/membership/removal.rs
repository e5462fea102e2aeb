//! Detects that this member was removed, by polling the other members for their committed membership. A leader stops replicating to a
//! removed member, often before that member has received the change.

use std::{sync::Arc, time::Duration};

use kvfleet_api::admin::{MemberState, Role};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use crate::{
    peer::{Lane, RpcMethod},
    raft::{
        core::Core,
        engine::encoding::{CommittedMembership, MembershipRequest, RpcBody},
        leadership::status::{GroupStatus, StatusWatch},
    },
};

/// Interval between polling rounds, and the timeout of each request.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn committed_membership(core: &Core) -> CommittedMembership {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let committed = &metrics.committed_membership_config;
    CommittedMembership {
        log_id: *committed.log_id(),
        membership: committed.membership().clone(),
    }
}

/// While there is no contact with a leader, checks whether this member still belongs to the group.
pub(crate) async fn detect_removal(core: Arc<Core>, status: Arc<StatusWatch>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !has_lost_leader(&core) {
            continue;
        }
        for peer in core.peers() {
            let request = MembershipRequest::Get.encode();
            let response = core
                .transport
                .call(&peer, Lane::Calls, RpcMethod::Membership, request, Instant::now() + POLL_INTERVAL);
            let Ok(Ok(committed)) = response.await.map(CommittedMembership::decode) else {
                continue;
            };
            if is_removed_by(&core, &committed) {
                tracing::warn!(
                    reported_by = %peer.id,
                    "this member was removed from its group; its data is obsolete"
                );
                core.raft.runtime_config().elect(false);
                core.removed.send_replace(true);
                status.publish();
                return;
            }
        }
    }
}

fn has_lost_leader(core: &Core) -> bool {
    let status = GroupStatus::of(core);
    status.state == MemberState::Member
        && status.role != Some(Role::Primary)
        && status.last_heartbeat_age.is_none_or(|age| age > core.settings.alive_within())
}

/// Whether `committed` excludes this member and is at least as recent as the local membership. It cannot predate this member's joining,
/// because a blank member has no peers to poll. A removed member never returns.
fn is_removed_by(core: &Core, committed: &CommittedMembership) -> bool {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    committed.log_id.is_some()
        && committed.log_id >= *metrics.membership_config.log_id()
        && committed.membership.get_node(&core.settings.id).is_none()
}
