//! Groups the next steps of the tenants into jobs, and starts them.

use std::collections::BTreeMap;

use futures::{FutureExt, future::LocalBoxFuture, stream::FuturesUnordered};

use super::{
    commit,
    context::{Context, JobClass},
    load,
    plan::{self, Step},
    round::Round,
    stage::Stage,
    state::{Mode, State},
};
use crate::catalog::MAX_POINT_AGE_MS;

pub(super) type Jobs<'a> = FuturesUnordered<LocalBoxFuture<'a, ()>>;

/// The names of the tenants whose state a pass changes.
#[derive(Default)]
struct Outcome {
    started: Vec<String>,
    settled: Vec<String>,
    resting: Vec<String>,
    needs_inventory: bool,
}

/// Starts the next step of each tenant that has no job.
///
/// 1. It chooses the steps and creates their jobs, without changing the state.
/// 2. It marks the tenants of those jobs as busy. All jobs run in this task, and this function never waits, so none has run yet. A tenant
///    therefore has at most one job, which ends with [`Context::release`].
/// 3. It requests an inventory if a tenant waits for one, or if the list of tenants may be incomplete.
///
/// A job may fail after the shard has applied its request. The tenant's next step then waits for a read of the shard that began after the
/// failure, so it is planned from the stored stage.
pub(super) fn start_jobs<'a>(context: &'a Context<'a>, jobs: &Jobs<'a>) {
    forget_deleted(&mut context.change());
    let outcome = start(context, &context.state(), jobs);
    for name in outcome.started {
        context.tenant(&name).is_busy = true;
    }
    for name in outcome.settled {
        context.tenant(&name).is_settled = true;
    }
    // The shard was read after the failure, and nothing is left to do. For example, a request has succeeded but its response was lost.
    for name in outcome.resting {
        context.tenant(&name).failed = None;
    }
    let mut state = context.change();
    let lacks_names =
        state.mode != Mode::Force && state.knows_all_shards(None) && (!state.is_listed() || state.problems().next().is_some());
    if outcome.needs_inventory || lacks_names {
        state.request_inventory();
    }
}

/// Forgets the tenants that the inventory lacks, unless they have a job, a stage or a commit. If a shard has a stage that this process does
/// not know, the next read of that shard adds the tenant again.
fn forget_deleted(state: &mut State) {
    let State { tenants, inventory, .. } = state;
    let exists = |name: &String| inventory.as_ref().is_some_and(|inventory| inventory.tenants.contains_key(name));
    tenants.retain(|name, tenant| tenant.is_busy || tenant.stage.is_some() || tenant.promoted.is_some() || exists(name));
}

/// Creates one job for the loads, one for each class of rounds, and one for the commits, drops and reseals of each shard.
///
/// A load or a round needs a permit, which its job holds until it ends. Without a permit, the tenant is not started, and a later pass plans
/// its step again. A round of tenants that are far behind has its own class, so that it does not delay those that keep up.
fn start<'a>(context: &'a Context<'a>, state: &State, jobs: &Jobs<'a>) -> Outcome {
    let mut outcome = Outcome::default();
    let mut rounds = BTreeMap::new();
    let mut loads = Vec::new();
    let load_permit = context.admit(JobClass::Load);
    let mut actions = BTreeMap::<_, Vec<_>>::new();
    let mut add_action = |action, stage: &Stage| actions.entry(stage.shard).or_default().push((action, stage.clone()));

    // The tenants' next steps are grouped first, so that one job serves many tenants.
    for (name, tenant) in &state.tenants {
        match (plan::next(state, name, tenant), &tenant.stage) {
            (Step::Load, _) if load_permit.is_some() => loads.push(name.clone()),
            (Step::Advance(history, point), Some(stage)) => {
                let shard = history.timeline().shard;
                let is_far = point.id.read_at_ms > stage.point().time_ms + MAX_POINT_AGE_MS;
                let class = if is_far { JobClass::CatchUp(shard) } else { JobClass::Round(shard) };
                match rounds
                    .entry(class)
                    .or_insert_with(|| context.admit(class).map(|permit| Round::new(class, permit)))
                {
                    Some(round) => round.add(stage, &history, point),
                    None => continue,
                }
            }
            (Step::Commit, Some(stage)) => add_action(commit::Action::Commit, stage),
            (Step::Drop, Some(stage)) => add_action(commit::Action::Drop, stage),
            (Step::Reseal, Some(stage)) => add_action(commit::Action::Reseal, stage),
            (step, _) => {
                match step {
                    Step::List => outcome.needs_inventory = true,
                    Step::Settle => outcome.settled.push(name.clone()),
                    Step::Rest if tenant.failed.is_some() && !tenant.is_settled => outcome.resting.push(name.clone()),
                    _ => {}
                }
                continue;
            }
        }
        outcome.started.push(name.clone());
    }

    for actions in actions.into_values() {
        jobs.push(commit::run(context, actions).boxed_local());
    }
    // `plan` chooses no load or round without an inventory, so every started tenant gets its job.
    if let Some(inventory) = &state.inventory {
        for round in rounds.into_values().flatten() {
            jobs.push(round.run(context, inventory.backup.clone()).boxed_local());
        }
        if !loads.is_empty() {
            jobs.push(
                load::run(context, inventory.backup.clone(), loads)
                    .map(|()| drop(load_permit))
                    .boxed_local(),
            );
        }
    }
    outcome
}
