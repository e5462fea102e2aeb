//! Decides when a planned promotion may commit, and when a promotion has ended.

use std::time::Instant;

use kvfleet_api::backup::MAX_STANDBY_LAG_MS;

use super::{
    stage::Stage,
    state::{Mode, State, Tenant},
};
use crate::clock;

const FORCE: &str = "If the primary is lost, use `kubectl kv promote --force` (--standby force)";

/// Sets [`State::is_promoting`]. Returns the reason why the promotion waits.
pub(super) fn decide(state: &mut State) -> Option<String> {
    if state.mode == Mode::Promote {
        if let Some(obstacle) = obstacle(state) {
            (state.is_promoting, state.ready_since) = (false, None);
            return Some(format!("{obstacle}. {FORCE}"));
        }
        // Only an inventory that follows the read-only points is sure to have every tenant that took writes.
        let ready_since = *state.ready_since.get_or_insert_with(Instant::now);
        if !state.has_inventory_since(Some(ready_since)) {
            state.request_inventory();
        } else if !state.is_promoting {
            if let Some(stage) = state.stages().find(|stage| !has_newest_point(state, stage)) {
                return Some(format!(
                    "the tenant {:?} has not reached its newest recovery point yet. {FORCE}",
                    stage.stored.tenant
                ));
            }
            state.is_promoting = true;
        }
    }
    let early = state
        .pending()
        .find_map(|(name, tenant)| Some((name, tenant.stage.as_ref().filter(|_| tenant.is_early)?)));
    early.map(|(name, stage)| {
        let (point, shard) = (clock::format(stage.point().time_ms), stage.shard);
        format!(
            "the recovery point of the tenant {name:?}, {point}, is ahead of the clock of shard {shard}; the commit waits for that time, so \
             that no expired record returns. Check the clocks of both clusters"
        )
    })
}

fn has_newest_point(state: &State, stage: &Stage) -> bool {
    let newest = state.followed_point(stage);
    newest.is_some_and(|newest| stage.point().time_ms >= newest.time_ms)
}

fn obstacle(state: &State) -> Option<String> {
    if !state.is_promoting {
        if let Some(problem) = state.problems().next() {
            return Some(problem.message.clone());
        }
        if !state.is_listed() {
            return Some("the primary's tenants are not all known yet; set maintenance.readOnly on it, and wait for its backup".to_owned());
        }
    }
    // The primary may be shut down while an interrupted promotion is completed.
    let oldest_ms = match state.is_promoting || state.has_promoted {
        true => 0,
        false => clock::now_ms().saturating_sub(MAX_STANDBY_LAG_MS),
    };
    state
        .pending()
        .find_map(|(name, tenant)| tenant_obstacle(state, name, tenant, oldest_ms))
}

fn tenant_obstacle(state: &State, name: &str, tenant: &Tenant, oldest_ms: u64) -> Option<String> {
    if let Some(error) = state.conflict(name).or_else(|| state.newest(name)?.as_ref().err().cloned()) {
        return Some(error.message);
    }
    let problem = match &tenant.stage {
        Some(_) if state.newest(name).is_none() => "is no longer in the backup, which does not show its deletion",
        Some(stage) if !stage.note.settings.read_only => {
            "accepts writes on the primary; set maintenance.readOnly in the primary's KvCluster, or `access: ReadOnly` for each tenant"
        }
        Some(stage) if stage.point().time_ms < oldest_ms => "has no recovery point of the last 2 minutes; check the primary's backup",
        Some(stage) if !stage.note.differs && state.followed_point(stage).is_some() => return None,
        _ => "is not loaded yet; wait for it",
    };
    Some(format!("the tenant {name:?} {problem}"))
}

pub(super) fn is_finished(state: &State) -> bool {
    let is_given_up = |(name, tenant): (&String, &Tenant)| tenant.is_settled && (tenant.stage.is_none() || state.conflict(name).is_some());
    let has_tried_source = state.inventory.is_some() || state.inventory_error.is_some();
    state.knows_all_shards(None)
        && has_tried_source
        && match state.mode {
            Mode::Follow => state.has_promoted && state.stages().next().is_none(),
            Mode::Promote => (state.is_promoting || state.has_promoted) && state.pending().next().is_none(),
            Mode::Force => (state.inventory.is_some() || state.is_source_abandoned) && state.pending().all(is_given_up),
        }
}
