//! Detects that this member was removed from its group, and resets its data directory. A member id is never reused.
//!
//! A member without leader contact learns of its removal from a known peer (`raft` polls those), or from a leader found through discovery.

use std::time::Duration;

use kvfleet_node_core::{
    config::Mode,
    data_dir::{self, AsideReason, Successor},
    raft::{self, ReleaseRequest, ReleaseResponse},
    standalone::discovery,
};

use super::{draining, error::LifecycleError, open_member::OpenMember, signals::Signals};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Polling starts only this long after the last heartbeat. On Kubernetes, the pod of a removed member is deleted sooner.
const LEADER_SILENCE_THRESHOLD: Duration = Duration::from_secs(60);

/// Resolves when this member learns that it has been removed.
pub(super) async fn wait(open: &OpenMember<'_>) {
    if matches!(open.process.config.mode, Mode::SingleNode { .. }) {
        std::future::pending::<()>().await;
    }
    tokio::select! {
        () = open.member.group.removed() => {}
        () = poll_leader(open) => {}
    }
}

/// Covers the case in which the peers' addresses in this member's log are out of date.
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
            tracing::warn!("this member was removed from its group while it was unreachable");
            return;
        }
    }
}

/// Shuts the member down, moves its data aside, and leaves a blank directory with a new id.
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
        member = %new_identity.member,
        "moved the data of the removed member aside; restarting as a new member"
    );
    Ok(())
}
