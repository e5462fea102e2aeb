//! Transfers leadership to another up-to-date voter.

use openraft::{Instant as _, RaftMetrics, async_runtime::watch::WatchReceiver as _};
use tokio::time::Instant;

use crate::raft::core::Core;
use crate::raft::engine::types::Types;
use crate::raft::error::TransferError;

/// Transfers leadership to an `eligible` voter that has the last entry and has responded recently, and returns once another leader is
/// known. On a follower it only waits until a leader is known.
///
/// openraft stops proposals and heartbeats when a transfer starts, and cannot abort it. A target that is partitioned at that moment costs
/// an election, in which this member takes part.
pub(crate) async fn transfer(core: &Core, deadline: Instant, eligible: impl Fn(u64) -> bool) -> Result<(), TransferError> {
    let mut metrics = core.raft.metrics();
    let mut pending: Option<(u64, Instant)> = None;
    loop {
        let target = {
            let now = metrics.borrow_and_update();
            if let Err(fatal) = &now.running_state {
                return Err(TransferError::Failed(fatal.to_string()));
            }
            match now.current_leader {
                Some(leader) if leader != core.settings.id => return Ok(()),
                Some(_) if now.membership_config.voter_ids().count() <= 1 => return Err(TransferError::NoOtherVoter),
                Some(_) => successor(core, &now, &eligible),
                None => None,
            }
        };
        // A target gets one election timeout to take over. After that a target is chosen again.
        let now = Instant::now();
        pending = pending.filter(|(_, until)| now < *until);
        if pending.is_none()
            && let Some(target) = target
        {
            tracing::info!(to = %target, "transferring leadership");
            core.raft
                .trigger()
                .transfer_leader(target)
                .await
                .map_err(|fatal| TransferError::Failed(fatal.to_string()))?;
            pending = Some((target, now + core.settings.election_timeout));
        }
        // Without a target, only a change of the metrics can make progress.
        let until = pending.map_or(deadline, |(_, until)| until.min(deadline));
        match tokio::time::timeout_at(until, metrics.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(TransferError::Failed("consensus has stopped".to_owned())),
            Err(_) if Instant::now() >= deadline => return Err(TransferError::Deadline),
            Err(_) => {}
        }
    }
}

/// The most recently responding voter among those that have the last entry and have responded recently.
fn successor(core: &Core, metrics: &RaftMetrics<Types>, eligible: impl Fn(u64) -> bool) -> Option<u64> {
    let matched = metrics.replication.as_ref()?;
    let acked = metrics.heartbeat.as_ref()?;
    let max_age = core.settings.recent_ack();
    let candidates = metrics
        .membership_config
        .voter_ids()
        .filter(|id| *id != core.settings.id && eligible(*id))
        .filter_map(|id| {
            let up_to_date = matched.get(&id)?.as_ref().map(|matched| matched.index) >= metrics.last_log_index;
            let age = acked.get(&id)?.as_ref()?.elapsed();
            (up_to_date && age <= max_age).then_some((age, id))
        });
    candidates.min().map(|(_, id)| id)
}
