//! The steps of one look, taken in order.
//!
//! In: what was seen and built. Out: status records the decision, and then it is carried out, so the next operator continues where this one
//! stopped. Absent: the decision ([`decide`]).

use kvfleet_crds::cluster::Formation;

use super::objects;
use crate::{
    cluster::{
        decide,
        execute::{manual_edits, execute, stateful_set, settings},
        reconcile_state::ReconcileState,
        objects::{Objects, build},
        observe::Observed,
        outcome::Outcome,
        plan::{Step, input::Drift, membership::ChangeCause},
        status::write::write,
        validate::Validated,
    },
    error::{Error, ErrorKind},
    runtime::context::Context,
};

/// `going` is what came of the Secrets. What stops one part stops those that need it: the settings need none, and no step needs a Service.
pub async fn run(
    context: &Context,
    validated: &Validated,
    observed: &mut Observed,
    state: &mut ReconcileState,
    mut objects: Objects,
    mut result: Result<(), Error>,
) -> Outcome {
    let mut outcome = Outcome::default();
    let recorded = observed.status.shards.clone();
    if let Some(last_good) = decide::update_status(observed, validated, state.blockers.last_found()) {
        let fallback = build(&last_good);
        (objects.stateful_set, objects.config_map) = (fallback.stateful_set, fallback.config_map);
    }
    stateful_set::keep_claim_size(&mut objects.stateful_set, observed.stateful_set.as_ref());
    let is_formed = observed.formation() == Formation::Formed;
    let mut drift = Drift {
        stateful_set: false,
        settings: is_formed && validated.members > 0 && settings::differ(validated, &state.settings),
    };
    let mut edited = Vec::new();
    if result.is_ok() {
        edited = Box::pin(manual_edits::find(context, observed, &objects, state.infra.recreating_set)).await;
        result = Box::pin(objects::apply(context, observed.shard, &objects)).await;
    }
    if result.is_ok() {
        let differs = Box::pin(stateful_set::differs(context, &objects.stateful_set, observed.stateful_set.as_ref())).await;
        result = differs.map(|differs| drift.stateful_set = differs);
    }
    let is_prepared = result.is_ok();
    let mut steps = decide::steps(observed, &objects.spec_hash, drift);
    if is_prepared && observed.status.shards != recorded {
        result = write(context, &observed.cluster, &mut state.written, observed.status.clone()).await;
    }
    for step in &steps {
        match step {
            Step::Settings => outcome.settings_error = settings::put(validated, observed, &mut state.settings).await.err(),
            _ if result.as_ref().is_err_and(|error| !may_continue(step, error.kind())) => {}
            Step::StatefulSet => {
                result = Box::pin(stateful_set::write(context, observed, &objects.stateful_set, &mut state.stateful_set)).await;
                state.infra.recreating_set &= result.is_err() || observed.stateful_set.is_some();
            }
            step => result = result.and(Box::pin(execute(context, validated, observed, state, step)).await),
        }
    }
    if is_formed && outcome.settings_error.is_none() {
        outcome.settings_error = settings::check_applied(observed, &state.settings).err();
    }
    // This look decided nothing about a group that runs, so it must not end in Ready.
    if steps.contains(&Step::MarkFormed) {
        outcome.settings_error = Some(Error::Pending("the group is formed, and gets its settings next".to_owned()));
    }
    if is_prepared && observed.shard == 0 {
        result = result.and(Box::pin(objects::apply_services(context, &objects)).await);
    }
    Box::pin(manual_edits::report(context, observed, edited)).await;
    // The set's controller may lag, and make a pod from the template before: its file stays while any pod is to come.
    if result.is_ok()
        && !drift.stateful_set
        && observed
            .members
            .iter()
            .all(|member| member.pod_info.as_ref().is_some_and(|pod| !pod.deleting))
    {
        result = objects::prune(
            context,
            validated,
            observed,
            objects.config_map.metadata.name.as_deref().unwrap_or_default(),
        )
        .await;
    }
    (outcome.step, outcome.error) = (steps.pop(), result.err());
    outcome
}

/// A refusal may last for days, and a replacement is only calls to members. Scaling waits: it needs the StatefulSet and the budget.
fn may_continue(step: &Step, error_kind: ErrorKind) -> bool {
    error_kind == ErrorKind::Permanent && matches!(step, Step::Change(change) if change.cause == ChangeCause::Replacing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::plan::membership::{Action, MemberChange};

    #[test]
    fn only_replacement_continues_after_rejected_write() {
        let change = |cause| {
            Step::Change(MemberChange {
                cause,
                action: Action::Release { pod: "p1".to_owned() },
            })
        };
        assert!(may_continue(&change(ChangeCause::Replacing), ErrorKind::Permanent));
        assert!(!may_continue(&change(ChangeCause::Replacing), Error::Pending(String::new()).kind()));
        assert!(!may_continue(&change(ChangeCause::Scaling), ErrorKind::Permanent));
        assert!(!may_continue(&Step::StatefulSet, ErrorKind::Permanent));
    }
}
