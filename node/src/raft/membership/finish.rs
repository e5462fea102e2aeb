//! Finishes a joint consensus change that a previous leader left halfway. The learner of an unfinished replacement stays, harmlessly, until
//! the replacement is requested again.

use std::{collections::BTreeSet, sync::Arc};

use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver as _};

use super::runner::ChangeRunner;

/// Leaves a committed joint configuration whenever this member leads and runs no change of its own. Runs until openraft stops.
pub(crate) async fn finish_changes(changes: Arc<ChangeRunner>) {
    let core = &changes.core;
    let mut metrics = core.raft.metrics();
    loop {
        let half_done = {
            let current = metrics.borrow_and_update();
            current.membership_config.get_joint_config().len() > 1
                && current.membership_config.log_id() == current.committed_membership_config.log_id()
        };
        if half_done && core.leadership.borrow().is_leader && changes.is_idle() {
            tracing::info!("finishing a membership change that another leader started");
            // An empty change makes openraft leave the joint configuration.
            let no_op = ChangeMembers::AddVoterIds(BTreeSet::new());
            if let Err(error) = core.raft.change_membership(no_op, false).await {
                tracing::info!(%error, "the membership change could not be finished; retrying");
            }
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
