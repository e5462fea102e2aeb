//! Step 4: applies the built objects and executes one step of the plan.
//!
//! An error skips the parts that depend on the failed one, and is returned in the [`Outcome`] for status to report. While the cluster is
//! paused, certificates are still renewed and a [`survivor`] is still selected, but other differences are only recorded. A cluster below
//! the floor is treated likewise, except for the changes in [`below_floor`].

mod below_floor;
mod client_service;
mod metadata;
pub mod objects;
pub mod optional;
mod steps;
mod survivor;

use std::time::{Duration, Instant};

use kube::runtime::events::EventType;
use kvfleet_crds::cluster::{CertificateUsage, Formation};

use super::{
    execute::{claims::release_retained, settings, trust::ClientDemand},
    objects::Objects,
    observe::{Observed, floor, pods::has_members},
    outcome::{AuthOutcome, Outcome},
    pki::{self, Origin, issuers::uses_service_accounts},
    plan::{Step, input::PlanInput, next_steps},
    reconcile_state::ReconcileState,
    runnable,
    validate::{Validated, check_tenancy, check_window, default_image},
};
use crate::{error::Error, runtime::context::Context};

/// Interval between checks of the Secrets while their watch is down.
const SECRET_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Applies one shard. Retained PVCs are released first, even if the spec is invalid.
pub async fn apply(
    context: &Context,
    observed: &mut Observed,
    built: Result<(Objects, Validated), Error>,
    state: &mut ReconcileState,
) -> Outcome {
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
        .or(floor::error(observed))
        .or(runnable::check(&observed.cluster.spec).err())
        .or(check_tenancy(&observed.cluster.spec, &context.config).err())
        .or(check_window(&observed.cluster.spec, observed.now).err());
    outcome
}

async fn apply_built(
    context: &Context,
    observed: &mut Observed,
    mut objects: Objects,
    validated: Validated,
    state: &mut ReconcileState,
) -> Outcome {
    let mut outcome = Outcome::default();
    let spec_hash = objects.spec_hash.clone();
    if observed.shard == 0 {
        objects.client_service = Box::pin(survivor::route(context, observed, &objects.client_service, &mut state.survivor)).await;
    }
    if observed.cluster.spec.maintenance.paused {
        outcome.step = next_steps(&PlanInput::of(observed, &objects.spec_hash)).pop();
        let drifted = match Box::pin(keep_serving(context, &validated, observed, state, &objects)).await {
            Ok(()) => Box::pin(objects::drifted(context, &objects)).await,
            Err(error) => Err(error),
        };
        match drifted {
            Ok(drifted) => outcome.drifted = drifted,
            Err(error) => outcome.error = Some(error),
        }
        if observed.formation() == Formation::Formed {
            outcome.settings_error = settings::compare(&validated, observed, &state.settings).await.err();
        }
    } else if observed.stop_required.is_some() {
        // These two steps only change status.
        let step = next_steps(&PlanInput::of(observed, &objects.spec_hash)).pop();
        outcome.step = step.filter(|step| matches!(step, Step::Hibernate | Step::MarkFormed));
        let served = Box::pin(keep_serving(context, &validated, observed, state, &objects)).await;
        let changed = Box::pin(below_floor::run(context, &validated, observed, state, &objects)).await;
        outcome.error = changed.and(served).err();
    } else {
        let origin = if has_members(observed) { Origin::Running } else { Origin::New };
        let secrets = Box::pin(ensure_secrets(context, &validated, observed, state, origin)).await;
        outcome = Box::pin(steps::run(context, &validated, observed, state, objects, secrets)).await;
        report_upgrade(context, &validated, observed, state).await;
    }
    if observed.stop_required.is_none() {
        match Box::pin(optional::ensure(context, &validated, observed, &spec_hash, &mut state.optional)).await {
            Ok(drifted) if observed.cluster.spec.maintenance.paused => outcome.drifted.extend(drifted),
            Ok(_) => {}
            Err(error) => outcome.error = outcome.error.or(Some(error)),
        }
    }
    if !observed.defers_changes() {
        let patched = Box::pin(metadata::ensure(context, &validated, observed)).await;
        outcome.error = outcome.error.or(patched.err());
    }
    outcome.certificates.clone_from(&state.trust.certificates);
    outcome.trust.clone_from(&state.trust.status);
    if let Some(trust) = &mut outcome.trust {
        let previous = || observed.status.trust.as_ref()?.signing_key.clone();
        trust.signing_key = state.signing_key.status.clone().or_else(previous);
    }
    outcome.auth = state.access.auth.clone().map(|status| AuthOutcome {
        // Listing the Tenants is only worth it if there is an error to report.
        needs_kubernetes: status.issuers.iter().any(|issuer| issuer.error.is_some()) && uses_service_accounts(context, observed),
        stale_pods: state.access.stale_pods.clone(),
        status,
    });
    outcome.tls = state.access.outcome();
    outcome.validated = Some(validated);
    outcome
}

/// Renews certificates if members exist, and selects the survivor. Runs while all other changes wait.
async fn keep_serving(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    objects: &Objects,
) -> Result<(), Error> {
    if has_members(observed) {
        ensure_secrets(context, validated, observed, state, Origin::Running).await?;
    }
    if observed.shard == 0 {
        Box::pin(survivor::apply_while_paused(context, &objects.client_service)).await?;
    }
    Ok(())
}

/// Checks the Secrets unless the last check still holds. It is void if there is no admin client, a certificate is unusable, or the PVCs
/// have changed.
async fn ensure_secrets(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    origin: Origin,
) -> Result<(), Error> {
    if observed.shard > 0 {
        // The Secrets are shared by all shards, and are reconciled with shard 0.
        return Ok(());
    }
    let volumes = pki::claim_inputs(validated, observed);
    let is_invalid = context.admins.last_error(&observed.key()).is_some();
    // No watch covers the Secret in `otlp.caSecretName`, so it is polled while its warning waits for a new CA.
    let mut certificates = state.trust.certificates.iter().flatten();
    let awaits_otlp_ca = certificates.any(|entry| entry.usage == CertificateUsage::Otlp && entry.warn_at.0 <= observed.now);
    let is_fresh = |(checked_at, checked_volumes): &(Instant, _)| {
        let is_poll_due = awaits_otlp_ca && checked_at.elapsed() >= SECRET_POLL_INTERVAL;
        !is_poll_due && context.secrets.is_current(&observed.key(), *checked_at, SECRET_POLL_INTERVAL) && *checked_volumes == volumes
    };
    let is_current = observed.admin.is_some() && !is_invalid && state.secrets.as_ref().is_some_and(is_fresh);
    if is_current
        && !state.signing_key.is_due(observed.now)
        && state.trust.is_settled(observed, ClientDemand::of(context, observed))
        && Box::pin(state.access.is_settled(context, observed)).await
    {
        return Ok(());
    }
    state.secrets = None;
    let started = Instant::now();
    pki::ensure(
        context,
        validated,
        observed,
        origin,
        &mut state.trust,
        &mut state.access,
        &mut state.signing_key,
    )
    .await?;
    state.secrets = Some((started, volumes));
    Ok(())
}

/// Publishes `UpgradeAvailable` once if the operator's default image differs from the running one.
async fn report_upgrade(context: &Context, validated: &Validated, observed: &Observed, state: &mut ReconcileState) {
    let default = default_image(&observed.cluster, &context.config);
    let is_newer = observed.shard == 0 && !observed.cluster.spec.image.has_version() && validated.image != default;
    if !is_newer || std::mem::replace(&mut state.upgrade_reported, true) {
        return;
    }
    let note = format!(
        "the operator's default image is {default}, but the members run {}: set spec.image.tag to upgrade",
        validated.image
    );
    let cluster = observed.cluster.as_ref();
    context.event(cluster, EventType::Normal, "UpgradeAvailable", "Upgrade", note).await;
}
