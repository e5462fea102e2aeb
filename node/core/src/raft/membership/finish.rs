//! Finishes a joint consensus change that a previous leader left halfway. The learner of an unfinished replacement stays, harmlessly, until
//! the replacement is requested again.

use std::{sync::Arc, time::Duration};

use openraft::{async_runtime::watch::WatchReceiver as _, type_config::alias::WatchReceiverOf};

use super::runner::{ChangeRunner, leave_joint};
use crate::raft::engine::types::Types;

/// Delay between attempts, for example while the leader's lease has lapsed.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Leaves a committed joint configuration whenever this member leads and runs no change of its own. Runs until the group stops.
pub(crate) async fn finish_changes(changes: Arc<ChangeRunner>) {
    let core = &changes.core;
    // Unlike the full metrics, these do not change with each entry on the leader.
    attempt_on_change(core.raft.server_metrics(), |current| {
        let half_done = current.membership_config.get_joint_config().len() > 1
            && current.membership_config.log_id() == current.committed_membership_config.log_id();
        let changes = &changes;
        half_done.then_some(async move {
            if core.leadership.borrow().is_leader && changes.is_idle() {
                tracing::info!("finishing a membership change that another leader started");
                if let Err(error) = core.raft.change_membership(leave_joint(), false).await {
                    tracing::info!(%error, "the membership change could not be finished; retrying");
                }
            }
        })
    })
    .await;
}

/// Runs attempts for as long as `attempt` returns one, and then waits for `metrics` to change or their sender to be dropped.
async fn attempt_on_change<T: Send + Sync, F: Future<Output = ()>>(
    mut metrics: WatchReceiverOf<Types, T>,
    mut attempt: impl FnMut(&T) -> Option<F>,
) {
    loop {
        let next = attempt(&metrics.borrow_and_update());
        if let Some(next) = next {
            next.await;
            tokio::time::sleep(RETRY_DELAY).await;
        } else if metrics.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::{async_runtime::watch::WatchSender as _, type_config::TypeConfigExt as _};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_attempt_that_changes_the_metrics_is_retried_after_a_delay() {
        let (sender, metrics) = Types::watch_channel(());
        let mut senders = vec![sender; 2];
        let start = Instant::now();
        let mut attempts = Vec::new();
        attempt_on_change(metrics, |()| {
            attempts.push(start.elapsed());
            senders.pop().map(|sender| async move { sender.send(()).unwrap() })
        })
        .await;
        assert_eq!(attempts, [Duration::ZERO, RETRY_DELAY, 2 * RETRY_DELAY]);
    }
}
