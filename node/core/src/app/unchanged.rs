//! Proves from the change history that a read can continue on a later view without mixing two states.

use std::{collections::BTreeSet, ops::ControlFlow};

use kvfleet_api::{Code, backup::Position};
use tokio::time::Instant;

use super::{
    blocking::{acquire_slot, read_in_slot},
    service::App,
};
use crate::{
    changefeed::{ChangedKey, Feeds, KeyHistoryError},
    protocol::problem::Failure,
    state::{Tenant, TenantId, View},
};

/// History that is read between two checks of the deadline.
const HISTORY_STEP_BYTES: u64 = 8 << 20;

/// The keys that a read has yet to return.
pub(super) enum Remaining {
    Range {
        prefix: String,
        /// Empty before the first key.
        start_after: String,
    },
    Keys(BTreeSet<String>),
}

impl Remaining {
    fn contains(&self, key: &str) -> bool {
        match self {
            Remaining::Range { prefix, start_after } => key.starts_with(prefix) && key > start_after.as_str(),
            Remaining::Keys(keys) => keys.contains(key),
        }
    }

    fn may_have_prefix(&self, other: &str) -> bool {
        match self {
            Remaining::Range { prefix, .. } => prefix.starts_with(other) || other.starts_with(prefix),
            Remaining::Keys(keys) => keys.iter().any(|key| key.starts_with(other)),
        }
    }
}

impl App {
    /// Fails with `revision-compacted` unless `view` has the remaining keys as they were at the revision `since`.
    pub(super) async fn check_unchanged(
        &self,
        tenant: &Tenant,
        view: &View,
        since: u64,
        remaining: Remaining,
        deadline: Instant,
    ) -> Result<(), Failure> {
        check_not_replaced(tenant, since)?;
        if view.revision_after_loss(since).is_some() {
            return Err(outdated("may have been lost in a rebuild"));
        }
        // A range delete hides records long before the history reports them.
        let ranges = view.pending_ranges(tenant.id);
        if ranges
            .iter()
            .any(|range| range.revision > since && remaining.may_have_prefix(&range.prefix))
        {
            return Err(outdated("were deleted"));
        }

        let feeds = self.feeds.clone();
        let id = tenant.id;
        let through = view.revision();
        let slot = acquire_slot(&self.pools.scans, id, deadline).await?;
        let search = read_in_slot(slot, deadline, move |waiter| {
            let mut checked = since;
            while checked < through {
                if !waiter.is_waiting() {
                    return Ok(None);
                }
                match check_history(&feeds, id, checked, through, &remaining) {
                    Ok(reached) => checked = reached,
                    Err(failure) => return Ok(Some(Err(failure))),
                }
            }
            Ok(Some(Ok(())))
        });
        search.await?
    }
}

/// Checks the first changes after `since`, and returns the revision up to which no remaining key has changed. Blocks.
fn check_history(feeds: &Feeds, tenant: TenantId, since: u64, through: u64, remaining: &Remaining) -> Result<u64, Failure> {
    let mut has_changed = false;
    let mut visit = |change: ChangedKey| {
        has_changed |= remaining.contains(&change.key);
        if has_changed {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    // The time of the revision is unknown, and no history contradicts this one.
    let from = Position {
        revision: since,
        time_ms: u64::MAX,
    };

    match feeds.changed_keys(&[tenant], from, through, false, HISTORY_STEP_BYTES, &mut visit) {
        _ if has_changed => Err(outdated("have changed")),
        Ok(history) if history.incomplete.is_empty() => Ok(history.unread.map_or(through, |unread| unread.revision - 1)),
        Ok(_) | Err(KeyHistoryError::Diverged) => Err(outdated("may have changed")),
        Err(KeyHistoryError::Behind) => Err(Failure::new(Code::Overloaded, "the member's change history is behind; try again")),
    }
}

pub(super) fn check_not_replaced(tenant: &Tenant, revision: u64) -> Result<(), Failure> {
    if tenant.restored.is_some_and(|restored| restored.revision > revision) {
        let detail = "a restore or a move has replaced the tenant's records during the read; read or export again from the start";
        return Err(Failure::new(Code::RevisionCompacted, detail));
    }
    Ok(())
}

fn outdated(change: &str) -> Failure {
    let detail = format!(
        "some of the remaining records {change} since the read began, and the member does not have their earlier state; read or export \
         again from the start. For a large tenant that keeps changing, use `kvbackup export`"
    );
    Failure::new(Code::RevisionCompacted, detail)
}
