//! Decides when a planned promotion may commit, and when a promotion has ended.
//!
//! A read-only recovery point proves nothing about later times: the switchover may have been cancelled since. So each run takes three
//! steps, and starts again after any obstacle:
//!
//! 1. It waits until every tenant is loaded and read-only.
//! 2. It waits for a point of each shard that was read after step 1.
//! 3. It lists the tenants again, and brings each to such a point. If all are still read-only, it commits.

use std::time::Instant;

use kvfleet_api::backup::MAX_STANDBY_LAG_MS;

use super::{
    freshness::FreshPoints,
    stage::Stage,
    state::{Mode, State, Tenant},
};
use crate::clock;

/// A stale backup does not show that the primary is lost, so this does not advise a forced promotion.
const NEXT_STEP: &str = "Check the primary and its backup. To promote without them, see docs/operations/standby.md";

/// Sets [`State::is_promoting`]. Returns the reason why the promotion waits.
pub(super) fn decide(state: &mut State) -> Option<String> {
    if state.mode == Mode::Promote {
        if let Some(obstacle) = obstacle(state) {
            state.is_promoting = false;
            state.fresh = None;
            state.ready_since = None;
            return Some(format!("{obstacle}. {NEXT_STEP}"));
        }
        if !state.is_promoting {
            if let Some(missing) = missing_proof(state) {
                return Some(format!("{missing}. {NEXT_STEP}"));
            }
            state.is_promoting = true;
        }
    }
    let early = state
        .pending()
        .filter(|(_, tenant)| tenant.is_early)
        .find_map(|(name, tenant)| Some((name, tenant.stage.as_ref()?)));
    early.map(|(name, stage)| {
        let point = clock::format(stage.point().time_ms);
        let shard = stage.shard;
        format!(
            "the recovery point of the tenant {name:?}, {point}, is ahead of the clock of shard {shard}; the commit waits for that time, so \
             that no expired record returns. Check the clocks of both clusters"
        )
    })
}

/// Whether a planned promotion may commit a stage now. The process may have been stalled since [`decide`].
pub(super) fn may_commit(state: &State, stage: &Stage) -> bool {
    state.is_promoting && !is_old(stage)
}

fn is_old(stage: &Stage) -> bool {
    stage.point().time_ms + MAX_STANDBY_LAG_MS < clock::now_ms()
}

/// Runs the steps 2 and 3, and returns what they wait for.
fn missing_proof(state: &mut State) -> Option<String> {
    if let Some(shard) = shard_without_fresh_point(state) {
        state.ready_since = None;
        return Some(format!(
            "two new recovery points must confirm that shard {shard} of the primary is still read-only; keep the primary and its backup running"
        ));
    }
    // Only an inventory that follows those points is sure to have every tenant that took writes.
    let ready_since = *state.ready_since.get_or_insert_with(Instant::now);
    if !state.has_inventory_since(Some(ready_since)) {
        state.request_inventory();
        return Some("the primary's tenants are being listed once more".to_owned());
    }
    let tenant = &state.stages().find(|stage| !has_fresh_point(state, stage))?.stored.tenant;
    Some(format!("the tenant {tenant:?} has not reached the new recovery points yet"))
}

fn shard_without_fresh_point(state: &mut State) -> Option<u32> {
    let fresh = state.fresh.get_or_insert_with(FreshPoints::from_now);
    let Some(inventory) = state.inventory.as_ref().filter(|inventory| inventory.started >= fresh.since) else {
        state.request_inventory();
        return Some(0);
    };
    let shard_lead_ms = state.shards.values().map(|shard| shard.clock_lead_ms).max().unwrap_or_default();
    fresh.observe(state.timelines.values().map(|followed| &followed.index), shard_lead_ms);
    (0..inventory.shards).find(|shard| fresh.first_ms(*shard).is_none())
}

/// The newest point is not required, because a standby that lags by an interval would never have it.
fn has_fresh_point(state: &State, stage: &Stage) -> bool {
    let point = stage.point();
    let fresh_ms = state.fresh.as_ref().and_then(|fresh| fresh.first_ms(point.timeline.shard));
    fresh_ms.is_some_and(|fresh_ms| point.time_ms >= fresh_ms)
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
    state.pending().find_map(|(name, tenant)| tenant_obstacle(state, name, tenant))
}

fn tenant_obstacle(state: &State, name: &str, tenant: &Tenant) -> Option<String> {
    if let Some(error) = state.conflict(name).or_else(|| state.newest(name)?.as_ref().err().cloned()) {
        return Some(error.message);
    }
    let problem = match &tenant.stage {
        Some(_) if state.newest(name).is_none() => "is no longer in the backup, which does not show its deletion",
        Some(stage) if !stage.note.settings.read_only => {
            "accepts writes on the primary; set maintenance.readOnly in the primary's KvCluster, or `access: ReadOnly` for each tenant"
        }
        Some(stage) if is_old(stage) => "has no recovery point of the last 2 minutes; check the primary's backup",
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
