//! Both sides of a rebuild, at the start and before Raft runs: the survivor carries out its order, and every other member of the old group
//! is stopped by the fence file. The fence needs no network, so it holds where a majority of the old group returns and reaches only itself.

use std::{io::ErrorKind, path::Path};

use kvfleet_api::admin::{MemberAddress, Rebuild};
use tokio::task::block_in_place;

use super::error::LifecycleError;
use crate::{
    data_dir::{DataDir, RebuildOrder, known_members},
    log::{LogId, Wal},
    raft,
    state::Views,
};

/// Carries out the order in the data directory, if there is one.
pub(super) async fn carry_out(data_dir: &DataDir, log: &Wal, views: &Views, itself: &MemberAddress) -> Result<(), LifecycleError> {
    let Some(order) = block_in_place(|| RebuildOrder::read(data_dir.path()))? else {
        return Ok(());
    };
    let applied = views.latest().applied().map(|applied| LogId {
        term: applied.term,
        leader: 0,
        index: applied.index,
    });
    // The address at which the group reached it is known to work; the advertised one may be a default that was never used.
    let known = block_in_place(|| known_members(data_dir.path()));
    let peer = known
        .iter()
        .find(|member| member.name == itself.name)
        .unwrap_or(itself)
        .peer
        .clone();
    let itself = &MemberAddress { peer, ..itself.clone() };
    let forced = raft::force_single_voter(log, applied, itself, order.term).await;
    forced.map_err(|error| LifecycleError::Failed(format!("the rebuild cannot be written to the log: {error}")))?;
    block_in_place(|| RebuildOrder::remove(data_dir.path()))?;
    tracing::warn!(
        member = itself.id,
        term = order.term,
        "the group is rebuilt: this member is its only voter"
    );
    Ok(())
}

/// Refuses a member of a group that was rebuilt without it. Nothing is written: without the file the next start takes part again.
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
    // A member of the new group has saved its leader's vote before any entry; a blank one has no vote.
    let is_old = log.vote().is_some_and(|vote| (1..fence.term).contains(&vote.term));
    if is_old && identity.member != fence.survivor && fence.cluster_id.parse() == Ok(identity.cluster) {
        return Err(LifecycleError::Superseded(fence.term));
    }
    Ok(())
}
