//! The controller of Tenants: fetch, validate, place, apply, status.
//!
//! In: Tenants, their clusters, their Secrets, and what members hold. Out: a place in the cluster's log (the Tenant's objects are built
//! there), a Secret with credentials, honest status. Absent: the data path: a Tenant that is placed is served without an operator.

mod apply;
pub(crate) mod cleanup;
#[cfg(test)]
mod fixtures;
mod names;
mod notes;
mod observe;
mod resync;
mod shared;
mod status;
mod validate;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{channel::mpsc::UnboundedReceiver, future};
use k8s_openapi::jiff::Timestamp;
use kvfleet_crds::Tenant;

use self::{
    apply::{apply, place::place},
    cleanup::clean_up,
    names::Names,
    notes::Notes,
    observe::{
        basis::Basis,
        fetch::{Group, fetch},
    },
    shared::Shared,
    status::{
        outcome::{Acceptance, CredentialsState, Outcome, Progress, Report},
        report,
    },
    validate::validate,
};
use crate::{
    error::Error,
    runtime::{
        context::Context,
        controller::{self, Reconciler},
        memory::Memory,
        secret_watch,
        triggers::{Change, Queues},
    },
};

/// A rotation is due by the wall clock, which a timer does not follow.
const LONGEST: Duration = Duration::from_secs(3_600);
/// While the key that signs is not there.
const SOON: Duration = Duration::from_millis(500);
/// While a cluster could not settle it.
const PATIENTLY: Duration = Duration::from_secs(1);
/// While a member is behind: that it has caught up is looked for, once for all Tenants of the cluster.
const BEHIND: Duration = Duration::from_secs(10);
/// While the caches lag: an edit that was read from the API server may be undone without a watch event.
const LAGGING: Duration = Duration::from_secs(10);
/// While a person has to act: most of what they can do is watched.
const RARELY: Duration = Duration::from_secs(15);

struct Tenants {
    shared: Arc<Shared>,
}

/// Reconciles all Tenants for as long as it is polled.
pub async fn run(context: Arc<Context>, triggers: Queues<Tenant>, changes: UnboundedReceiver<Change>) {
    let shared = Arc::new(Shared::new(context.clone()));
    if context.config.tenant_metrics {
        context
            .metrics
            .add(Box::new(status::metrics::TenantMetrics(Arc::downgrade(&shared))));
    }
    let tenants = Tenants { shared: shared.clone() };
    future::join4(
        controller::run(&context, tenants, context.caches.tenant_scopes(), triggers),
        resync::rounds::run(&shared, changes),
        shared.consents.run(),
        secret_watch::run(&context, &*shared),
    )
    .await;
}

impl Reconciler for Tenants {
    const KIND: &'static str = "Tenant";
    type Object = Tenant;
    type Notes = Notes;

    async fn reconcile(&self, tenant: &Arc<Tenant>, memory: &mut Memory<Notes>) -> Result<Option<Duration>, Error> {
        let is_deleted = tenant.metadata.deletion_timestamp.is_some();
        if !is_deleted && let Some(wait) = memory.notes.awaits_echo(tenant, Instant::now()) {
            return Ok(Some(wait));
        }
        let cached = match Basis::cached(&self.shared, tenant.clone()).await {
            Ok(cached) => cached,
            Err(error) if is_deleted => return Err(error),
            Err(error) => {
                let names = Names::of(tenant);
                let stopped = Outcome::stopped(error, tenant, &names);
                return report(&self.shared.context, tenant, &names, stopped, memory)
                    .await
                    .map(|_| Some(PATIENTLY));
            }
        };
        if !memory.notes.caches_lag {
            let result = look(&cached, memory).await;
            if !cached.was_found_stale() {
                return result;
            }
            tracing::info!(tenant = cached.names.owner, "a cache is out of date: reading from the API server");
        }
        // Waiting for the caches would let the Tenant's owner put off a suspension for good, by editing without a pause.
        let Some(live) = Box::pin(cached.live()).await? else {
            return Ok(None);
        };
        memory.notes.caches_lag = !cached.agrees_with(&live);
        let again = look(&live, memory).await?;
        Ok(again.into_iter().chain(memory.notes.caches_lag.then_some(LAGGING)).min())
    }
}

async fn look(basis: &Basis<'_>, memory: &mut Memory<Notes>) -> Result<Option<Duration>, Error> {
    let Basis { shared, tenant, names, .. } = basis;
    if tenant.metadata.deletion_timestamp.is_some() {
        return clean_up(basis).await;
    }
    let fetched = fetch(basis).await;
    match Box::pin(apply::adoption::inherit_tokens(&fetched)).await {
        Ok(false) => {}
        // The next reconcile sees the new status.
        Ok(true) => return Ok(Some(SOON)),
        Err(error) => {
            let stopped = Outcome::stopped(error, tenant, names);
            return report(&shared.context, tenant, names, stopped, memory)
                .await
                .map(|_| Some(PATIENTLY));
        }
    }
    let recorded = fetched.group.recorded(names);
    let validate = |()| validate(tenant, names, fetched.cluster.as_deref(), &fetched.rivals, recorded);
    let verdict = fetched.consent.clone().and_then(validate);
    let Some(mut outcome) = Box::pin(place(&fetched, verdict)).await else {
        return Ok(fetched.group.again());
    };
    Box::pin(apply(&fetched, &mut outcome, &mut memory.notes.secret)).await;
    if basis.was_found_stale() {
        return Err(Error::Stale);
    }
    let report = report(&shared.context, tenant, names, outcome, memory).await?;
    Ok(match &fetched.group {
        Group::Reached { .. } => next_look(tenant, &report),
        unasked => unasked.again(),
    })
}

/// None for a Tenant at rest: watches and the survey of its cluster find whatever concerns it.
fn next_look(tenant: &Tenant, report: &Report) -> Option<Duration> {
    let unfinished = match (&report.acceptance, &report.progress, &report.credentials) {
        (Acceptance::Unknown(_) | Acceptance::Refused(_), _, _) => Some(PATIENTLY),
        (Acceptance::Paused | Acceptance::Hibernated, _, _) => None,
        (Acceptance::Accepted, Progress::Behind(_), _) => Some(BEHIND),
        (Acceptance::Accepted, Progress::NotPlaced, _) | (Acceptance::Accepted, _, CredentialsState::Pending(_)) => Some(SOON),
        (_, _, CredentialsState::NotOwned(_) | CredentialsState::Refused(_) | CredentialsState::Overdue) => Some(RARELY),
        (Acceptance::Rejected(_), _, CredentialsState::Pending(_)) => report.placed.as_ref().map(|_| RARELY),
        (_, _, CredentialsState::Written) => None,
    };
    let token = report.token.as_ref().filter(|_| report.credentials == CredentialsState::Written);
    let rotation = token.and_then(|token| apply::rotation::next_change(tenant, token, Timestamp::now()));
    let rotation = rotation.map(|wait| wait.clamp(PATIENTLY, LONGEST));
    [unfinished, rotation, report.again].into_iter().flatten().min()
}
