//! Handing leadership over. In: a deadline. Out: another member leads. Absent: who should lead (any voter that has everything will do).

use openraft::{Instant as _, RaftMetrics, async_runtime::watch::WatchReceiver as _};
use tokio::time::Instant;

use crate::raft::core::Core;
use crate::raft::engine::types::Types;
use crate::raft::error::TransferError;

/// Hands leadership to an `eligible` voter that has stored the last entry and answered recently, and returns when this member knows another
/// leader. If this member does not lead it returns as soon as it knows one.
///
/// openraft stops proposing and heartbeating when it starts, and cannot stop halfway: a target that is cut off at that very moment
/// costs an election.
///
/// # Errors
/// [`TransferError`].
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
        // Asked once, a target has the time of an election; after that, another one (or the same one again) is asked.
        let now = Instant::now();
        pending = pending.filter(|(_, until)| now < *until);
        if let Some(target) = target.filter(|_| pending.is_none()) {
            tracing::info!(target = format_args!("{target:x}"), "handing leadership over");
            core.raft
                .trigger()
                .transfer_leader(target)
                .await
                .map_err(|fatal| TransferError::Failed(fatal.to_string()))?;
            pending = Some((target, now + core.settings.election_timeout));
        }
        // With no member to ask, only news can change that.
        let until = pending.map_or(deadline, |(_, until)| until.min(deadline));
        match tokio::time::timeout_at(until, metrics.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(TransferError::Failed("consensus has stopped".to_owned())),
            Err(_) if Instant::now() >= deadline => return Err(TransferError::Deadline),
            Err(_) => {}
        }
    }
}

/// The voter that answered last among those that have the last entry and have answered recently.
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
