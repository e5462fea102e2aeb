//! Finding out that the group goes on without this member. In: a member that hears no leader. Out: the word of a member that it knows (`raft`
//! asks them), or of the leader, wherever discovery finds it, that its id has left the group. Absent: what follows; the id is never used
//! again, and the directory becomes a new member's.

use std::time::Duration;

use super::{draining, error::LifecycleError, open_member::OpenMember, signals::Signals};
use crate::{
    config::Mode,
    data_dir::{self, AsideReason, Successor},
    raft::{self, ReleaseRequest, ReleaseResponse},
    standalone::discovery,
};

/// Between two questions.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// A member that has heard its leader is not asked for so long: on Kubernetes a removed member's pod goes before.
const LEADER_SILENCE_THRESHOLD: Duration = Duration::from_secs(60);

/// Resolves when this member knows that it has left the group.
pub(super) async fn wait(open: &OpenMember<'_>) {
    if matches!(open.process.config.mode, Mode::SingleNode { .. }) {
        std::future::pending::<()>().await;
    }
    tokio::select! {
        () = open.member.group.removed() => {}
        () = poll_leader(open) => {}
    }
}

/// For a member whose companions have other addresses by now than its log says.
async fn poll_leader(open: &OpenMember<'_>) {
    let config = &open.process.config;
    let request = ReleaseRequest {
        old: Some(open.self_address.id),
        name: config.name.clone(),
        check_only: true,
    };
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if open
            .member
            .group
            .status()
            .last_heartbeat_age
            .is_some_and(|age| age < LEADER_SILENCE_THRESHOLD)
        {
            continue;
        }
        let addresses = discovery::peers(config, open.data_dir.path()).await;
        let response = raft::release(&open.transport, &addresses, &request, config.raft.election_timeout).await;
        if let Ok(ReleaseResponse::NotMember) = response {
            tracing::warn!("this member was removed from its group while it was away");
            return;
        }
    }
}

/// Closes the member, puts what it holds aside, and leaves a blank directory with a new id.
pub(super) async fn reset(open: OpenMember<'_>, signals: &Signals) -> Result<(), LifecycleError> {
    let identity = open.data_dir.identity();
    let successor = Successor {
        cluster: identity.cluster,
        shard: identity.shard,
        replaces: None,
    };
    let lock = draining::drain(open, signals).await?;
    let new_identity = tokio::task::spawn_blocking(move || data_dir::move_aside(&lock, AsideReason::Removed, successor)).await??;
    tracing::warn!(
        member = new_identity.member,
        "the data of the removed member is put aside; starting as a new one"
    );
    Ok(())
}
