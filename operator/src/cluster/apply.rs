//! Step 4: what was built and planned, carried out.
//!
//! In: the objects, and one step of the plan. Out: an [`Outcome`]. What stops one part stops those after it, and is a finding for status.
//! In a pause nothing is written but certificates: what waits for its end is found out. Absent: decisions.

mod metadata;
pub mod objects;
pub mod optional;
pub mod secrets;
mod steps;

use std::time::{Duration, Instant};

use kube::runtime::events::EventType;
use kvfleet_crds::cluster::Formation;

use self::secrets::Origin;
use super::{
    execute::{claims::release_retained, settings},
    reconcile_state::ReconcileState,
    objects::Objects,
    observe::{Observed, pods::has_members},
    outcome::Outcome,
    plan::{input::PlanInput, next_steps},
    runnable,
    validate::{Validated, check_tenancy, check_window, default_image},
};
use crate::{error::Error, runtime::context::Context};

/// How often the Secrets are looked at while their watch does not work.
const SECRET_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Carries it out. What is to stay is let go of first, whatever is wrong with the spec.
pub async fn apply(context: &Context, observed: &mut Observed, built: Result<(Objects, Validated), Error>, state: &mut ReconcileState) -> Outcome {
    if let Some(error) = observed.fetch_error.take() {
        return Outcome::failed(error);
    }
    let release_error = release_retained(context, observed).await.err();
    let mut outcome = match built {
        Ok((objects, validated)) => Box::pin(apply_built(context, observed, objects, validated, state)).await,
        Err(error) => Outcome::failed(error),
    };
    outcome.error = outcome
        .error
        .or(release_error)
        .or(runnable::check(&observed.cluster.spec).err())
        .or(check_tenancy(&observed.cluster.spec, &context.config).err())
        .or(check_window(&observed.cluster.spec, observed.now).err())
        .or(outcome
            .validated
            .as_ref()
            .and_then(|validated| validated.check_held_back(observed).err()));
    outcome
}

async fn apply_built(context: &Context, observed: &mut Observed, objects: Objects, validated: Validated, state: &mut ReconcileState) -> Outcome {
    let mut outcome = Outcome::default();
    let spec_hash = objects.spec_hash.clone();
    if observed.cluster.spec.maintenance.paused {
        outcome.step = next_steps(&PlanInput::of(observed, &objects.spec_hash)).pop();
        match Box::pin(check_while_paused(context, &validated, observed, state, &objects)).await {
            Ok(drifted) => outcome.drifted = drifted,
            Err(error) => outcome.error = Some(error),
        }
        if observed.formation() == Formation::Formed {
            outcome.settings_error = settings::compare(&validated, observed, &state.settings).await.err();
        }
    } else {
        let origin = match has_members(observed) {
            true => Origin::Running,
            false => Origin::New,
        };
        let secrets = Box::pin(ensure_secrets(context, &validated, observed, state, origin)).await;
        outcome = Box::pin(steps::run(context, &validated, observed, state, objects, secrets)).await;
        report_upgrade(context, &validated, observed, state).await;
    }
    match Box::pin(optional::ensure(context, &validated, observed, &spec_hash, &mut state.optional)).await {
        Ok(drifted) if observed.cluster.spec.maintenance.paused => outcome.drifted.extend(drifted),
        Ok(_) => {}
        Err(error) => outcome.error = outcome.error.or(Some(error)),
    }
    if !observed.cluster.spec.maintenance.paused {
        let patched = Box::pin(metadata::ensure(context, &validated, observed)).await;
        outcome.error = outcome.error.or(patched.err());
    }
    outcome.trust.clone_from(&state.trust.status);
    outcome.validated = Some(validated);
    outcome
}

/// What a pause lets through: certificates are renewed where there are members, and the rest is only looked at.
async fn check_while_paused(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    objects: &Objects,
) -> Result<Vec<String>, Error> {
    if has_members(observed) {
        ensure_secrets(context, validated, observed, state, Origin::Running).await?;
    }
    objects::drifted(context, objects).await
}

/// At once where something says that they are not good: no way to the members, a certificate that cannot be used, volumes that they do not
/// belong to yet.
async fn ensure_secrets(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    origin: Origin,
) -> Result<(), Error> {
    if observed.shard > 0 {
        // They are the whole cluster's: the look at the first shard keeps them.
        return Ok(());
    }
    let volumes = secrets::claim_inputs(validated, observed);
    let is_invalid = context.admins.last_error(&observed.key()).is_some();
    let is_fresh = |(checked_at, checked_volumes): &(Instant, _)| context.secrets.is_current(&observed.key(), *checked_at, SECRET_POLL_INTERVAL) && *checked_volumes == volumes;
    if observed.admin.is_some() && !is_invalid && state.trust.is_settled(observed) && state.secrets.as_ref().is_some_and(is_fresh) {
        return Ok(());
    }
    state.secrets = None;
    let started = Instant::now();
    secrets::ensure(context, validated, observed, origin, &mut state.trust).await?;
    state.secrets = Some((started, volumes));
    Ok(())
}

/// Tells once that a newer image is there.
async fn report_upgrade(context: &Context, validated: &Validated, observed: &Observed, state: &mut ReconcileState) {
    let default = default_image(&observed.cluster, &context.config);
    let is_newer = observed.shard == 0 && !observed.cluster.spec.image.has_version() && validated.image != default;
    if !is_newer || std::mem::replace(&mut state.upgrade_reported, true) {
        return;
    }
    let note = format!(
        "this operator comes with the image {default}, the members run {}: set spec.image.tag to take it",
        validated.image
    );
    let cluster = observed.cluster.as_ref();
    context.event(cluster, EventType::Normal, "UpgradeAvailable", "Upgrade", note).await;
}
