//! Finishing what a lost leader had begun. In: the membership, on the leader. Out: one configuration where there were two. Absent:
//! learners that were to replace a voter: they stay, and do no harm, until the replacement is asked for again.

use std::{collections::BTreeSet, sync::Arc};

use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver as _};

use super::runner::ChangeRunner;

/// Until openraft stops: whenever this member leads, two configurations hold and no change of its own is under way, goes on to the
/// second of them.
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
            tracing::info!("finishing the change of members that another leader has begun");
            // A change of nothing: openraft leaves the first configuration.
            let no_op = ChangeMembers::AddVoterIds(BTreeSet::new());
            if let Err(error) = core.raft.change_membership(no_op, false).await {
                tracing::info!(%error, "the change of members could not be finished; trying again");
            }
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
