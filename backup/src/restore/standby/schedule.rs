//! Groups the next steps of the tenants into jobs, and starts them.

use std::collections::BTreeMap;

use futures::{FutureExt, future::LocalBoxFuture, stream::FuturesUnordered};

use super::{
    commit,
    context::{Context, JobClass},
    load,
    plan::{self, Step},
    round::Round,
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

pub(super) fn start_jobs<'a>(context: &'a Context<'a>, jobs: &Jobs<'a>) {
    forget_deleted(&mut context.change());
    let outcome = start(context, &context.state(), jobs);
    for name in outcome.started {
        context.tenant(&name).is_busy = true;
    }
    for name in outcome.settled {
        context.tenant(&name).is_settled = true;
    }
    // A request may have succeeded although its response was lost.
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

fn forget_deleted(state: &mut State) {
    let State { tenants, inventory, .. } = state;
    let exists = |name: &String| inventory.as_ref().is_some_and(|inventory| inventory.tenants.contains_key(name));
    tenants.retain(|name, tenant| tenant.is_busy || tenant.stage.is_some() || tenant.promoted.is_some() || exists(name));
}

fn start<'a>(context: &'a Context<'a>, state: &State, jobs: &Jobs<'a>) -> Outcome {
    let mut outcome = Outcome::default();
    let mut rounds = BTreeMap::new();
    let mut loads = Vec::new();
    let load_permit = context.admit(JobClass::Load);
    let mut actions = BTreeMap::<_, Vec<_>>::new();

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
            (Step::Commit, Some(stage)) => actions
                .entry(stage.shard)
                .or_default()
                .push((commit::Action::Commit, stage.clone())),
            (Step::Drop, Some(stage)) => actions.entry(stage.shard).or_default().push((commit::Action::Drop, stage.clone())),
            (Step::Reseal, Some(stage)) => actions
                .entry(stage.shard)
                .or_default()
                .push((commit::Action::Reseal, stage.clone())),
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
