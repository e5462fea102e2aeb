//! The steps of one look, taken in order.
//!
//! In: what was seen and built. Out: status records the decision, and then it is carried out, so the next operator continues where this one
//! stopped. Absent: the decision ([`decide`]).

use kvfleet_crds::cluster::Formation;

use super::objects;
use crate::{
    cluster::{
        decide,
        execute::{edits, execute, set, settings},
        notes::Notes,
        objects::{Objects, build},
        observe::Observed,
        outcome::Outcome,
        plan::{Step, evidence::Drift, membership::Cause},
        status::write::write,
        validate::Validated,
    },
    error::{Error, Kind},
    runtime::context::Context,
};

/// `going` is what came of the Secrets. What stops one part stops those that need it: the settings need none, and no step needs a Service.
pub async fn take(
    context: &Context,
    validated: &Validated,
    observed: &mut Observed,
    notes: &mut Notes,
    mut objects: Objects,
    mut going: Result<(), Error>,
) -> Outcome {
    let mut outcome = Outcome::default();
    let recorded = observed.status.shards.clone();
    if let Some(last_good) = decide::record(observed, validated, notes.watched.known()) {
        let held = build(&last_good);
        (objects.stateful_set, objects.config_map) = (held.stateful_set, held.config_map);
    }
    set::keep_claim_size(&mut objects.stateful_set, observed.set.as_ref());
    let is_formed = observed.formation() == Formation::Formed;
    let mut drift = Drift {
        set: false,
        settings: is_formed && validated.members > 0 && settings::differ(validated, &notes.settings),
    };
    let mut edited = Vec::new();
    if going.is_ok() {
        edited = Box::pin(edits::find(context, observed, &objects, notes.volumes.remade_set)).await;
        going = Box::pin(objects::apply(context, observed.shard, &objects)).await;
    }
    if going.is_ok() {
        let differs = Box::pin(set::differs(context, &objects.stateful_set, observed.set.as_ref())).await;
        going = differs.map(|differs| drift.set = differs);
    }
    let is_prepared = going.is_ok();
    let mut steps = decide::steps(observed, &objects.spec_hash, drift);
    if is_prepared && observed.status.shards != recorded {
        going = write(context, &observed.cluster, &mut notes.written, observed.status.clone()).await;
    }
    for step in &steps {
        match step {
            Step::Settings => outcome.settings = settings::put(validated, observed, &mut notes.settings).await.err(),
            _ if going.as_ref().is_err_and(|error| !goes_on(step, error.kind())) => {}
            Step::Set => {
                going = Box::pin(set::write(context, observed, &objects.stateful_set, &mut notes.set)).await;
                notes.volumes.remade_set &= going.is_err() || observed.set.is_some();
            }
            step => going = going.and(Box::pin(execute(context, validated, observed, notes, step)).await),
        }
    }
    if is_formed && outcome.settings.is_none() {
        outcome.settings = settings::in_force(observed, &notes.settings).err();
    }
    // This look decided nothing about a group that runs, so it must not end in Ready.
    if steps.contains(&Step::MarkFormed) {
        outcome.settings = Some(Error::Waits("the group is formed, and gets its settings next".to_owned()));
    }
    if is_prepared && observed.shard == 0 {
        going = going.and(Box::pin(objects::publish(context, &objects)).await);
    }
    Box::pin(edits::report(context, observed, edited)).await;
    // The set's controller may lag, and make a pod from the template before: its file stays while any pod is to come.
    if going.is_ok()
        && !drift.set
        && observed
            .members
            .iter()
            .all(|member| member.seen.as_ref().is_some_and(|pod| !pod.deleting))
    {
        going = objects::prune(
            context,
            validated,
            observed,
            objects.config_map.metadata.name.as_deref().unwrap_or_default(),
        )
        .await;
    }
    (outcome.step, outcome.trouble) = (steps.pop(), going.err());
    outcome
}

/// A refusal may last for days, and a replacement is only calls to members. Scaling waits: it needs the StatefulSet and the budget.
fn goes_on(step: &Step, trouble: Kind) -> bool {
    trouble == Kind::Refused && matches!(step, Step::Change(change) if change.cause == Cause::Replacing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::plan::membership::{Act, Change};

    #[test]
    fn only_a_replacement_goes_on_after_a_refused_write() {
        let change = |cause| {
            Step::Change(Change {
                cause,
                act: Act::Release { pod: "p1".to_owned() },
            })
        };
        assert!(goes_on(&change(Cause::Replacing), Kind::Refused));
        assert!(!goes_on(&change(Cause::Replacing), Error::Waits(String::new()).kind()));
        assert!(!goes_on(&change(Cause::Scaling), Kind::Refused));
        assert!(!goes_on(&Step::Set, Kind::Refused));
    }
}
