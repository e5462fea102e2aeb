//! The Tenant controller: observe, validate, plan, apply, status. `reconcile_input` shows these steps.
//!
//! It stores each Tenant's configuration in the log of its cluster, writes the credentials Secrets, and reports status. It is not on the
//! data path: members serve a placed tenant without the operator.

mod apply;
pub(crate) mod cleanup;
#[cfg(test)]
mod fixtures;
pub(crate) mod missing;
mod names;
pub(crate) mod observe;
mod plan;
pub(crate) mod preview;
mod resync;
mod retained;
mod shared;
mod state;
mod status;
mod validate;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{channel::mpsc::UnboundedReceiver, future};
use k8s_openapi::jiff::Timestamp;
use kvfleet_crds::{Tenant, conditions::Reason};

use self::{
    apply::{adoption::inherit_tokens, execute, secrets},
    cleanup::{clean_up, finalizer},
    names::TenantNames,
    observe::{
        fetch::{Lookup, fetch},
        input::ReconcileInput,
        restores::awaited,
        succession::is_of_earlier_namespace,
    },
    plan::{Checks, input::PlanInput, needs_placement, plan, rotation},
    shared::SharedState,
    state::ReconcileState,
    status::{
        outcome::{ApplyOutcome, ConfigProgress, CredentialsState, StatusReport},
        report,
    },
    validate::{NameOwner, acceptance::Acceptance, validate},
};
use crate::{
    error::Error,
    runtime::{
        caches::{
            tenants::cluster_of,
            triggers::{ClusterChange, Queues},
        },
        context::Context,
        controller::{self, Reconciler, object_state::ObjectState},
        secret_watch,
    },
};

/// Caps the wait for a rotation or an expiry, which is due by the wall clock while timers are monotonic.
const MAX_ROTATION_DELAY: Duration = Duration::from_secs(3_600);
/// Requeue delay while the signing key is missing, and after a step that the next reconcile continues.
const SIGNING_KEY_RETRY: Duration = Duration::from_millis(500);
/// Requeue delay after the cluster failed to store the configuration.
const CLUSTER_RETRY: Duration = Duration::from_secs(1);
/// Requeue delay while the tenant is frozen or between two shards.
const MOVE_RETRY: Duration = Duration::from_millis(500);
/// Fallback requeue delay while a member lags. The resync task polls for its progress, once for all Tenants of the shard.
const LAGGING_MEMBER_RETRY: Duration = Duration::from_secs(10);
/// Requeue delay while the caches lag: an edit that was read from the API server may be undone without a watch event.
const STALE_CACHE_RETRY: Duration = Duration::from_secs(10);
/// Requeue delay while a user has to act. Most fixes also trigger a watch event.
const USER_ACTION_RETRY: Duration = Duration::from_secs(15);

struct TenantReconciler {
    shared: Arc<SharedState>,
}

/// Runs the controller until the future is dropped.
pub async fn run(context: Arc<Context>, triggers: Queues<Tenant>, changes: UnboundedReceiver<ClusterChange>) {
    let shared = Arc::new(SharedState::new(context.clone()));
    if context.config.tenant_metrics {
        context
            .metrics
            .add_collector(Box::new(status::metrics::TenantMetrics(Arc::downgrade(&shared))));
        let clusters = context.caches.cluster_caches().into_iter().map(|cache| cache.store).collect();
        context
            .metrics
            .add_collector(Box::new(retained::metrics::RetainedMetrics(clusters)));
    }
    let tenants = TenantReconciler { shared: shared.clone() };
    future::join4(
        controller::run(&context, tenants, context.caches.tenant_caches(), triggers),
        resync::schedule::run(&shared, changes),
        shared.consents.run(),
        secret_watch::run(&context, &*shared),
    )
    .await;
}

impl Reconciler for TenantReconciler {
    const KIND: &'static str = "Tenant";
    type Object = Tenant;
    type State = ReconcileState;

    async fn reconcile(&self, tenant: &Arc<Tenant>, state: &mut ObjectState<ReconcileState>) -> Result<Option<Duration>, Error> {
        let is_deleted = tenant.metadata.deletion_timestamp.is_some();
        if !is_deleted && let Some(wait) = state.data.cache_sync_delay(tenant, Instant::now()) {
            return Ok(Some(wait));
        }
        let cached = match ReconcileInput::cached(&self.shared, tenant.clone()).await {
            Ok(cached) => cached,
            Err(error) if is_deleted => return Err(error),
            Err(error) => return report_failure(&self.shared.context, tenant, error, state).await,
        };

        // A status write from a lagging cache would conflict, and its retries would add to the load that delays the watch.
        state.data.caches_lag |= state.data.lacks_last_write(tenant);
        if !state.data.caches_lag {
            let result = reconcile_input(&cached, state).await;
            if !cached.is_stale() {
                return result;
            }
            tracing::info!(tenant = cached.names.owner, "a cache is out of date: reading from the API server");
        }

        // Waiting for the caches would let the Tenant's owner delay a suspension indefinitely by editing continuously.
        let Some(live) = Box::pin(cached.live()).await? else {
            return Ok(None);
        };
        // After an etcd restore, the API server lacks that write too.
        if state.data.lacks_last_write(&live.tenant) {
            state.data.status_written = None;
        }
        state.data.caches_lag = !cached.matches(&live);
        let requeue = reconcile_input(&live, state).await?;
        Ok(requeue.into_iter().chain(state.data.caches_lag.then_some(STALE_CACHE_RETRY)).min())
    }
}

async fn reconcile_input(input: &ReconcileInput<'_>, state: &mut ObjectState<ReconcileState>) -> Result<Option<Duration>, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    if tenant.metadata.deletion_timestamp.is_some() {
        return clean_up(input).await;
    }

    // 1. Observe. A recreated Tenant first records which tokens it inherits, and the next reconcile sees that status.
    let observed = fetch(input).await;
    match Box::pin(inherit_tokens(&observed)).await {
        Ok(false) => {}
        Ok(true) => return Ok(Some(SIGNING_KEY_RETRY)),
        Err(error) => return report_failure(&shared.context, tenant, error, state).await,
    }
    let owner = match Box::pin(is_of_earlier_namespace(&observed)).await {
        Ok(false) => observed.lookup.name_owner(names),
        Ok(true) => NameOwner::EarlierNamespace,
        Err(error) => return report_failure(&shared.context, tenant, error, state).await,
    };

    // 2. Validate.
    let validate = |()| validate(tenant, names, observed.cluster.as_deref(), &observed.competitors, owner);
    let verdict = observed.consent.clone().and_then(validate);

    // 3. Plan. The finalizer must exist before any data can, so it is written first.
    let finalizer = finalizer::sync(&shared.context.client, tenant).await;
    let facts = PlanInput::of(&observed);
    let restore = match facts.cluster {
        Some(cluster) if finalizer.is_ok() && verdict.is_ok() && needs_placement(&facts, cluster) => {
            awaited(&shared.context, cluster, &names.tenant).await
        }
        _ => Ok(None),
    };
    let plan = plan(
        &facts,
        Checks {
            verdict,
            finalizer,
            restore,
        },
    );

    // 4. Apply: first the configuration on the members, then the Secrets. A move is reported only once it is overdue.
    let Some(mut outcome) = Box::pin(execute(&observed, plan)).await else {
        return Ok(observed.lookup.requeue());
    };
    if !matches!(outcome.failure, Some(Error::Moving)) {
        state.data.moving_since = None;
    } else if !state.data.is_move_overdue(Instant::now()) {
        return Ok(Some(MOVE_RETRY));
    }
    Box::pin(secrets::apply(&observed, &mut outcome, &mut state.data)).await;
    if input.is_stale() {
        return Err(Error::Stale);
    }

    // 5. Status.
    let report = report(&shared.context, tenant, names, outcome, state).await?;
    Ok(match &observed.lookup {
        Lookup::Reached { .. } => requeue_after(tenant, &report),
        lookup => lookup.requeue(),
    })
}

/// Reports an error that prevented a plan.
async fn report_failure(
    context: &Context,
    tenant: &Tenant,
    error: Error,
    state: &mut ObjectState<ReconcileState>,
) -> Result<Option<Duration>, Error> {
    let names = TenantNames::of(tenant, context.caches.cluster(&cluster_of(tenant)).as_deref());
    report(context, tenant, &names, ApplyOutcome::failed(error, tenant, &names), state).await?;
    Ok(Some(CLUSTER_RETRY))
}

/// Returns `None` for a converged Tenant: watches and the cluster's resync detect every relevant change.
fn requeue_after(tenant: &Tenant, report: &StatusReport) -> Option<Duration> {
    let retry = match (&report.acceptance, &report.progress, &report.credentials) {
        (Acceptance::Unknown(_) | Acceptance::Failed(_), _, _) => Some(CLUSTER_RETRY),
        (Acceptance::Paused | Acceptance::StopRequired(_), _, _) => None,
        (Acceptance::Hibernated | Acceptance::Restoring(_) | Acceptance::Standby(_), _, _) => None,
        (Acceptance::Accepted, ConfigProgress::Lagging(_), _) => Some(LAGGING_MEMBER_RETRY),
        (Acceptance::Accepted, ConfigProgress::NotStored, _) | (Acceptance::Accepted, _, CredentialsState::Pending(_)) => {
            Some(SIGNING_KEY_RETRY)
        }
        (_, _, CredentialsState::NotOwned(_) | CredentialsState::Failed(_)) => Some(USER_ACTION_RETRY),
        (Acceptance::Rejected(_), _, CredentialsState::Pending(_)) => report.stored.as_ref().map(|_| USER_ACTION_RETRY),
        (_, _, CredentialsState::Written) => None,
    };
    let grants_retry = report.grants_problem().map(|(reason, _)| match *reason {
        Reason::CREDENTIALS_PENDING if report.has_pending_grant() => SIGNING_KEY_RETRY,
        _ => USER_ACTION_RETRY,
    });
    // A grant's Secret that cannot be written holds the overlap open, so its end may be in the past.
    let is_delivered = report.credentials == CredentialsState::Written && grants_retry.is_none();
    let rotation = match &report.token {
        Some(token) if is_delivered => rotation::next_change(tenant, token, Timestamp::now()),
        _ => None,
    };
    let timers = [rotation, report.next_expiry].map(|wait| wait.map(|wait| wait.clamp(CLUSTER_RETRY, MAX_ROTATION_DELAY)));
    [retry, grants_retry, report.requeue].into_iter().chain(timers).flatten().min()
}
