//! Startup steps of a group rebuild, run before Raft starts. The survivor applies the pending rebuild, and the fence file stops every other
//! member of the old group. The fence needs no network, so it also holds if a majority of the old group returns in its own partition.

use std::{io::ErrorKind, path::Path};

use kvfleet_api::admin::{MemberAddress, Rebuild};
use kvfleet_node_core::{
    data_dir::{DataDir, PendingRebuild, load_members},
    log::{LogId, Wal},
    raft,
};
use kvfleet_node_state::state::Views;
use tokio::task::block_in_place;

use super::error::LifecycleError;

/// Applies the pending rebuild in the data directory, if there is one.
pub(super) async fn apply_pending(
    data_dir: &DataDir,
    log: &Wal,
    views: &Views,
    self_address: &MemberAddress,
) -> Result<(), LifecycleError> {
    let Some(pending) = block_in_place(|| PendingRebuild::read(data_dir.path()))? else {
        return Ok(());
    };
    let applied = views.latest().applied().map(|applied| LogId {
        term: applied.term,
        leader: 0,
        index: applied.index,
    });
    // Prefer the address that the group has used, which is known to work. The advertised one may be an unused default.
    let members = block_in_place(|| load_members(data_dir.path()));
    let peer = members
        .iter()
        .find(|member| member.name == self_address.name)
        .unwrap_or(self_address)
        .peer
        .clone();
    let self_address = &MemberAddress {
        peer,
        ..self_address.clone()
    };
    let forced = raft::force_single_voter(log, applied, self_address, pending.term).await;
    forced.map_err(|error| LifecycleError::Failed(format!("the rebuild cannot be written to the log: {error}")))?;
    block_in_place(|| PendingRebuild::remove(data_dir.path()))?;
    tracing::warn!(
        member = %self_address.id,
        term = pending.term,
        "the group is rebuilt: this member is its only voter"
    );
    Ok(())
}

/// Fails if the member's group was rebuilt without it. Writes nothing, so the member participates again if the fence file is removed.
pub(super) fn check_fence(tls_dir: &Path, data_dir: &DataDir, log: &Wal) -> Result<(), LifecycleError> {
    let identity = data_dir.identity();
    let path = tls_dir.join(Rebuild::fence_file(identity.shard));
    let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Rebuild>(&bytes)?));
    let fence = match read {
        Ok(fence) => fence,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            return Err(LifecycleError::Failed(format!(
                "{} cannot be read ({error}): correct or remove it",
                path.display()
            )));
        }
    };
    // A member of the new group saves its leader's vote before any entry, and a blank member has no vote.
    let is_old = log.vote().is_some_and(|vote| (1..fence.term).contains(&vote.term));
    if is_old && identity.member != fence.survivor && fence.cluster_id.parse() == Ok(identity.cluster) {
        return Err(LifecycleError::Superseded(fence.term));
    }
    Ok(())
}
