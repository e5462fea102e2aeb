//! A member that was removed and may not know: a leader stops sending to a member that is not in the new configuration, often before that one
//! is told. In: what the other members say is committed. Out: the certainty that this member has left permanently. Absent: what a
//! removed member does (`lifecycle`).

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

/// Between two rounds of asking, and how long one answer may take.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What this member knows to be committed, for another that asks.
pub(crate) fn committed_membership(core: &Core) -> CommittedMembership {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let committed = &metrics.committed_membership_config;
    CommittedMembership {
        log_id: *committed.log_id(),
        membership: committed.membership().clone(),
    }
}

/// While no leader is heard, asks the others whether this member still belongs to them.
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
                    told_by = format_args!("{:x}", peer.id),
                    "this member was removed from its group; its data is of no use to it any more"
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

/// A committed membership without this member, not older than the last one known here, in which it may still be: a blank member has no
/// others to ask, so it cannot be one from before this member came; and a member that has left never comes back.
fn is_removed_by(core: &Core, committed: &CommittedMembership) -> bool {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    committed.log_id.is_some()
        && committed.log_id >= *metrics.membership_config.log_id()
        && committed.membership.get_node(&core.settings.id).is_none()
}
