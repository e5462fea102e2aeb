//! Step 4: what was built and planned, carried out.
//!
//! In: the objects, and one step of the plan. Out: an [`Outcome`]. What stops one part stops those after it, and is a finding for status.
//! In a pause nothing is written but certificates: what waits for its end is found out. Absent: decisions.

mod marks;
pub mod objects;
pub mod options;
pub mod secrets;
mod steps;

use std::time::{Duration, Instant};

use kube::runtime::events::EventType;
use kvfleet_crds::cluster::Formation;

use self::secrets::Origin;
use super::{
    execute::{claims::let_go, settings},
    notes::Notes,
    objects::Objects,
    observe::{Observed, pods::has_members},
    outcome::Outcome,
    plan::{evidence::Evidence, pass},
    runnable,
    validate::{Validated, check_tenancy, check_window, offered_image},
};
use crate::{error::Error, runtime::context::Context};

/// How often the Secrets are looked at while their watch does not work.
const SECRETS: Duration = Duration::from_secs(30);

/// Carries it out. What is to stay is let go of first, whatever is wrong with the spec.
pub async fn apply(context: &Context, observed: &mut Observed, wanted: Result<(Objects, Validated), Error>, notes: &mut Notes) -> Outcome {
    if let Some(error) = observed.unread.take() {
        return Outcome::stopped(error);
    }
    let bound = let_go(context, observed).await.err();
    let mut outcome = match wanted {
        Ok((objects, validated)) => Box::pin(carry_out(context, observed, objects, validated, notes)).await,
        Err(error) => Outcome::stopped(error),
    };
    outcome.trouble = outcome
        .trouble
        .or(bound)
        .or(runnable::check(&observed.cluster.spec).err())
        .or(check_tenancy(&observed.cluster.spec, &context.config).err())
        .or(check_window(&observed.cluster.spec, observed.now).err())
        .or(outcome
            .validated
            .as_ref()
            .and_then(|validated| validated.check_held_back(observed).err()));
    outcome
}

async fn carry_out(context: &Context, observed: &mut Observed, objects: Objects, validated: Validated, notes: &mut Notes) -> Outcome {
    let mut outcome = Outcome::default();
    let spec_hash = objects.spec_hash.clone();
    if observed.cluster.spec.maintenance.paused {
        outcome.step = pass(&Evidence::of(observed, &objects.spec_hash)).pop();
        match Box::pin(compare(context, &validated, observed, notes, &objects)).await {
            Ok(differs) => outcome.differs = differs,
            Err(error) => outcome.trouble = Some(error),
        }
        if observed.formation() == Formation::Formed {
            outcome.settings = settings::compare(&validated, observed, &notes.settings).await.err();
        }
    } else {
        let origin = match has_members(observed) {
            true => Origin::Running,
            false => Origin::New,
        };
        let secrets = Box::pin(ensure_secrets(context, &validated, observed, notes, origin)).await;
        outcome = Box::pin(steps::take(context, &validated, observed, notes, objects, secrets)).await;
        tell_upgrade(context, &validated, observed, notes).await;
    }
    match Box::pin(options::ensure(context, &validated, observed, &spec_hash, &mut notes.options)).await {
        Ok(differs) if observed.cluster.spec.maintenance.paused => outcome.differs.extend(differs),
        Ok(_) => {}
        Err(error) => outcome.trouble = outcome.trouble.or(Some(error)),
    }
    if !observed.cluster.spec.maintenance.paused {
        let marked = Box::pin(marks::ensure(context, &validated, observed)).await;
        outcome.trouble = outcome.trouble.or(marked.err());
    }
    outcome.trust.clone_from(&notes.trust.status);
    outcome.validated = Some(validated);
    outcome
}

/// What a pause lets through: certificates are renewed where there are members, and the rest is only looked at.
async fn compare(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    notes: &mut Notes,
    objects: &Objects,
) -> Result<Vec<String>, Error> {
    if has_members(observed) {
        ensure_secrets(context, validated, observed, notes, Origin::Running).await?;
    }
    objects::differing(context, objects).await
}

/// At once where something says that they are not good: no way to the members, a certificate that cannot be used, volumes that they do not
/// belong to yet.
async fn ensure_secrets(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    notes: &mut Notes,
    origin: Origin,
) -> Result<(), Error> {
    if observed.shard > 0 {
        // They are the whole cluster's: the look at the first shard keeps them.
        return Ok(());
    }
    let volumes = secrets::volumes(validated, observed);
    let is_spoilt = context.admins.trouble(&observed.key()).is_some();
    let is_known = |(at, known): &(Instant, _)| context.secrets.is_current(&observed.key(), *at, SECRETS) && *known == volumes;
    if observed.admin.is_some() && !is_spoilt && notes.trust.is_calm(observed) && notes.secrets.as_ref().is_some_and(is_known) {
        return Ok(());
    }
    notes.secrets = None;
    let begun = Instant::now();
    secrets::ensure(context, validated, observed, origin, &mut notes.trust).await?;
    notes.secrets = Some((begun, volumes));
    Ok(())
}

/// Tells once that a newer image is there.
async fn tell_upgrade(context: &Context, validated: &Validated, observed: &Observed, notes: &mut Notes) {
    let default = offered_image(&observed.cluster, &context.config);
    let is_newer = observed.shard == 0 && !observed.cluster.spec.image.names_version() && validated.image != default;
    if !is_newer || std::mem::replace(&mut notes.upgrade_told, true) {
        return;
    }
    let note = format!(
        "this operator comes with the image {default}, the members run {}: set spec.image.tag to take it",
        validated.image
    );
    let cluster = observed.cluster.as_ref();
    context.event(cluster, EventType::Normal, "UpgradeAvailable", "Upgrade", note).await;
}
