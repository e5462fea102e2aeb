//! Executes the steps that [`decide`] chose for one reconcile, in order.
//!
//! A decision is recorded in status before it is executed, so that a restarted operator resumes where the previous one stopped.

use kvfleet_crds::{cluster::Formation, conditions::Reason, names::ClusterNames};

use super::objects;
use crate::{
    cluster::{
        decide,
        execute::{execute, manual_edits, settings, stateful_set},
        objects::{Objects, build},
        observe::{Member, Observed, admission, pods::is_outdated},
        outcome::Outcome,
        plan::{Step, input::Drift, membership::ChangeCause, rollout, volumes},
        reconcile_state::ReconcileState,
        status::write::write,
        validate::Validated,
    },
    error::{Error, ErrorKind},
    runtime::context::Context,
};

/// `result` is the result of reconciling the Secrets. An error skips only the steps that depend on the failed part: the settings depend on
/// nothing, and no step depends on a client-facing Service.
pub async fn run(
    context: &Context,
    validated: &Validated,
    observed: &mut Observed,
    state: &mut ReconcileState,
    mut objects: Objects,
    mut result: Result<(), Error>,
) -> Outcome {
    let mut outcome = Outcome::default();
    if result.is_ok() {
        let rejection = Box::pin(rollout_rejection(context, observed, &objects)).await;
        result = rejection.map(|rejection| observed.infra.pod_rejection = rejection);
    }
    let recorded = observed.status.shards.clone();
    if let Some(last_good) = decide::update_status(observed, validated, state.blockers.last_found()) {
        let fallback = build(&last_good);
        objects.stateful_set = fallback.stateful_set;
        objects.config_map = fallback.config_map;
    }
    stateful_set::keep_claim_template(&mut objects.stateful_set, observed.stateful_set.as_ref());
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
        let differs = Box::pin(stateful_set::differs(
            context,
            &objects.stateful_set,
            observed.stateful_set.as_ref(),
        ))
        .await;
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
                result = Box::pin(stateful_set::write(
                    context,
                    observed,
                    &objects.stateful_set,
                    &mut state.stateful_set,
                ))
                .await;
                state.infra.recreating_set &= result.is_err() || observed.stateful_set.is_some();
            }
            step => match Box::pin(check_replacement(context, observed, &objects, step)).await {
                Ok(()) => result = result.and(Box::pin(execute(context, validated, observed, state, step)).await),
                Err(error) => result = Err(error),
            },
        }
    }
    if is_formed && outcome.settings_error.is_none() {
        outcome.settings_error = settings::check_applied(observed, &state.settings).err();
    }
    // This reconcile has not evaluated the rules for a formed group, so it must not report Ready.
    if steps.contains(&Step::MarkFormed) {
        outcome.settings_error = Some(Error::Pending("the group is formed, and gets its settings next".to_owned()));
    }
    if is_prepared && observed.shard == 0 {
        result = result.and(Box::pin(objects::apply_services(context, &objects)).await);
    }
    Box::pin(manual_edits::report(context, observed, edited)).await;
    // The StatefulSet controller may lag and create a pod from the previous template, so keep its ConfigMap while any pod is yet to be
    // created.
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
    outcome.step = steps.pop();
    outcome.error = result.err();
    outcome
}

/// Returns the reason why the outdated and the missing pods could not be created from the desired template.
///
/// Nothing is checked between an eviction and the creation of the new pod, because a quota may still count the old one.
async fn rollout_rejection(context: &Context, observed: &Observed, objects: &Objects) -> Result<Option<String>, Error> {
    let restarting = rollout::recorded(observed).and_then(|rollout| rollout.restarting.as_ref());
    let is_evicted = |member: &Member| {
        restarting.is_some_and(|restart| restart.pod == member.pod) && member.pod_info.as_ref().is_none_or(|pod| pod.deleting)
    };
    if !rollout::has_outdated(observed, &objects.spec_hash) || observed.members.iter().any(is_evicted) {
        return Ok(None);
    }

    let is_due = |member: &&Member| {
        member
            .pod_info
            .as_ref()
            .is_none_or(|pod| is_outdated(observed, pod, &objects.spec_hash))
    };
    let pods: Vec<&str> = observed.members.iter().filter(is_due).map(|member| member.pod.as_str()).collect();
    admission::rejection(context, observed, &objects.stateful_set, &pods).await
}

/// Fails if `step` takes the volume of a serving member, whose pod could then not be recreated.
async fn check_replacement(context: &Context, observed: &Observed, objects: &Objects, step: &Step) -> Result<(), Error> {
    let is_stopped = |member: &&Member| match step {
        Step::Volumes(volumes::Action::Evict(pod)) => *pod == member.pod,
        Step::Volumes(volumes::Action::DeleteOutdated { claim, .. }) => *claim == ClusterNames::claim_of(&member.pod),
        _ => false,
    };
    let Some(Member { pod, .. }) = observed.members.iter().find(is_stopped) else {
        return Ok(());
    };
    match admission::rejection(context, observed, &objects.stateful_set, &[pod]).await? {
        Some(cause) => Err(Error::Halted {
            reason: Reason::POD_BLOCKED,
            message: format!("{pod} keeps its volume, because Kubernetes would reject its new pod: {cause}"),
        }),
        None => Ok(()),
    }
}

/// A rejected write may persist for days, and a replacement needs only requests to members. Scaling waits, because it needs the StatefulSet
/// and the PodDisruptionBudget.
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
