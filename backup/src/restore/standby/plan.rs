//! Chooses the next step of a tenant, without I/O.

use super::{
    stage::{Note, Stage, round_of},
    state::{Failed, Mode, State, Tenant},
};
use crate::{
    catalog::{Increment, TenantHistory},
    error::{Error, Reason},
    repository::names::IncrementId,
};

pub(super) enum Step<'a> {
    Wait,
    /// The tenant has nothing left to do.
    Rest,
    /// Wait for a new inventory.
    List,
    /// Load a stage from the newest full copy.
    Load,
    /// Load the changes up to this point.
    Advance(TenantHistory<'a>, &'a Increment),
    /// Store that the stage differs from the backup.
    Reseal,
    Drop,
    /// Stop loading the tenant.
    Settle,
    Commit,
}

pub(super) fn next<'a>(state: &'a State, name: &str, tenant: &Tenant) -> Step<'a> {
    let is_forced = state.mode == Mode::Force;
    let failed = tenant.failed.as_ref();
    let is_known = match &tenant.stage {
        Some(stage) => state.knows_shard(stage.shard, failed.map(|failed| failed.last)),
        None => state.knows_all_shards(failed.map(|failed| failed.last)),
    };
    if tenant.is_busy || !is_known || state.discovery.is_none() {
        return Step::Wait;
    }
    let is_deleted = |stage: &Stage| {
        state
            .inventory
            .as_ref()
            .is_some_and(|inventory| inventory.is_deleted(name, stage.point()))
    };
    let step = match &tenant.stage {
        None if tenant.promoted.is_some() || tenant.is_settled => Step::Rest,
        Some(stage) if tenant.promoted.is_some() || is_deleted(stage) => Step::Drop,
        Some(_) if tenant.is_settled && state.conflict(name).is_some() => Step::Rest,
        Some(_) if tenant.is_settled => Step::Commit,
        Some(stage) if state.is_promoting && stage.is_complete() => Step::Commit,
        _ if is_forced && (state.is_source_abandoned || failed.is_some_and(Failed::is_final)) => Step::Settle,
        _ if state.inventory.is_none() || state.inventory_error.as_ref().is_some_and(is_ambiguous) => Step::Wait,
        None if state.mode == Mode::Follow && state.has_promoted => Step::Rest,
        None if state.newest(name).is_some_and(Result::is_ok) && state.conflict(name).is_none() => Step::Load,
        None => blocked(state),
        Some(stage) => follow(state, name, tenant, stage),
    };
    match (step, failed) {
        (step @ (Step::Rest | Step::Settle), _) | (step, None) => step,
        (step, Some(failed)) if failed.is_retry_due() => step,
        (_, Some(failed)) if is_forced || failed.error.reason.is_transient() => Step::Wait,
        (_, Some(_)) => Step::List,
    }
}

fn is_ambiguous(error: &Error) -> bool {
    error.reason == Reason::AmbiguousSource
}

/// Returns the step of a tenant that needs an object which the backup lacks.
fn blocked(state: &State) -> Step<'_> {
    if state.mode == Mode::Force { Step::Settle } else { Step::List }
}

fn follow<'a>(state: &'a State, name: &str, tenant: &Tenant, stage: &Stage) -> Step<'a> {
    let own = stage.point();
    let is_forced = state.mode == Mode::Force;
    let newest = match state.newest(name) {
        Some(Err(error)) if is_ambiguous(error) => return blocked(state),
        found => found.and_then(|newest| newest.as_ref().ok()),
    };
    if stage.note.differs && stage.is_complete() && Note::decode(&stage.stored.seal.note).is_ok_and(|stored| !stored.differs) {
        return Step::Reseal;
    }
    if let Some(newest) = newest.filter(|newest| stage.note.differs || state.is_superseded(own, &newest.point)) {
        return if newest.point.time_ms >= own.time_ms {
            Step::Load
        } else {
            blocked(state)
        };
    }
    let Some(index) = state.timelines.get(&own.timeline).map(|timeline| &timeline.index) else {
        return blocked(state);
    };
    if index.floor > own.position {
        return Step::List;
    }
    if let Some(step) = advance(state, name, stage, tenant.unreadable.as_ref().map(|(id, _)| *id)) {
        return step;
    }
    let retry = tenant.unreadable.as_ref().map(|(_, failed)| failed);
    if !is_forced
        && retry.is_some_and(Failed::is_retry_due)
        && let Some(step) = advance(state, name, stage, None)
    {
        return step;
    }
    if newest.is_some_and(|newest| newest.point.has_directory_of(own) && newest.copied > own.position) {
        return Step::Load;
    }
    // The previous follower may have begun a round after the first inventory.
    if !stage.is_complete() && state.inventories < 2 {
        return Step::List;
    }
    let is_behind = index.last_point_ms(None) > Some(own.time_ms) || state.followed_point(stage).is_none();
    if is_behind || is_forced { blocked(state) } else { Step::Rest }
}

/// Chooses the newest point that the stage can reach without the increment `unreadable`.
fn advance<'a>(state: &'a State, name: &str, stage: &Stage, unreadable: Option<IncrementId>) -> Option<Step<'a>> {
    let own = stage.point();
    let timeline = state.timelines.get(&own.timeline)?;
    let conflicts = timeline.conflicts.iter().filter(|period| *period.end() >= own.time_ms);
    let fork_ms = conflicts.map(|period| *period.start()).min().unwrap_or(u64::MAX);
    let is_allowed =
        |point: &Increment| point.id.read_at_ms < fork_ms && unreadable.is_none_or(|id| point.id < id && point.id.to <= id.from);
    let history = timeline.index.history(&own.key(name))?;
    let point = history.point_after(own.moment(), is_allowed)?;
    (round_of(point.id.to) >= stage.stored.round).then_some(Step::Advance(history, point))
}
