//! The KvRestore controller: claim the consent, observe, validate, plan, apply, status.
//!
//! Each attempt is one Job that runs `kvbackup restore`. All attempts share a transfer id, so a repeated one skips the tenants that are
//! restored. There is no finalizer: a terminated Job drops its staged records, and the members drop abandoned ones.
//!
//! The Job of a standby runs until it is promoted. Its progress is in the members, so the operator can replace it at any time.

mod apply;
mod consent;
mod failure;
#[cfg(test)]
mod fixtures;
mod job;
mod metrics;
mod notes;
mod observe;
mod orphans;
mod plan;
mod standby;
#[cfg(test)]
mod standby_tests;
mod status;
mod validate;

use std::{sync::Arc, time::Duration};

use kvfleet_crds::KvRestore;
use tokio::sync::Mutex;

use self::{
    apply::{RestoreState, apply, stop_recorded_job},
    metrics::StandbyMetrics,
    observe::observe,
    orphans::Orphans,
    plan::{Step, plan},
    status::{Outcome, report},
    validate::validate,
};
use crate::{
    error::{Error, ErrorKind, chain},
    runtime::{
        caches::triggers::Queues,
        context::Context,
        controller::{self, Reconciler, object_state::ObjectState},
    },
};

/// Requeue delay until the caches of Jobs and pods have synced.
const CACHE_SYNC_RETRY: Duration = Duration::from_millis(500);
/// Consecutive failures before status reports an error that a retry may fix.
const SILENT_RETRIES: u32 = 3;

struct RestoreReconciler {
    context: Arc<Context>,
    /// Held from the check that no other restore runs until the Job exists.
    starting: Mutex<()>,
    metrics: StandbyMetrics,
}

/// Runs the controller until the future is dropped.
pub async fn run(context: Arc<Context>, triggers: Queues<KvRestore>) {
    let metrics = StandbyMetrics::new(&context);
    context.metrics.add_collector(Box::new(metrics.clone()));
    let reconciler = RestoreReconciler {
        context: context.clone(),
        starting: Mutex::default(),
        metrics,
    };
    controller::run_optional(&context, reconciler, context.caches.restore_caches(), triggers).await;
}

impl Reconciler for RestoreReconciler {
    const KIND: &'static str = "KvRestore";
    type Object = KvRestore;
    type State = RestoreState;

    async fn reconcile(&self, restore: &Arc<KvRestore>, state: &mut ObjectState<RestoreState>) -> Result<Option<Duration>, Error> {
        let context = &*self.context;
        // This comes first, so that no refusal, failure or wait leaves the consent for a KvRestore that is created again.
        let claim = Box::pin(state.data.notes.claim(context, restore)).await;

        let Some(workloads) = context.caches.workloads(restore.metadata.namespace.as_deref().unwrap_or_default()) else {
            return Ok(Some(CACHE_SYNC_RETRY));
        };
        Box::pin(stop_recorded_job(context, workloads, restore)).await?;
        let orphans = Orphans::find(workloads, restore);
        Box::pin(orphans.delete(context, restore)).await?;
        if restore.is_completed() || restore.metadata.deletion_timestamp.is_some() {
            return Ok(None);
        }
        let Some(mut observed) = Box::pin(observe(context, restore, &orphans, claim)).await? else {
            return Ok(Some(CACHE_SYNC_RETRY));
        };
        // With `from.backupRef`, the KvBackup reports the CA.
        if let Some(repository) = &restore.spec.from.repository {
            let namespace = restore.metadata.namespace.as_deref().unwrap_or_default();
            observed.ca_warning = Box::pin(state.data.repository_ca.warning(context, namespace, repository, observed.now)).await;
        }
        let step = plan(&observed, validate(&observed, &context.config));
        let requeue = Step::requeue(&step).into_iter().chain(observed.claim.retry_delay()).min();
        let (outcome, result) = match Box::pin(apply(context, &observed, step, &self.starting, &mut state.data)).await {
            Ok(outcome) => (outcome, Ok(requeue)),
            Err(error) if error.kind() == ErrorKind::Conflict => return Err(error),
            Err(error) if error.kind() != ErrorKind::Permanent && state.failures < SILENT_RETRIES => return Err(error),
            Err(error) => (Outcome::ApplyFailed(chain(&error)), Err(error)),
        };
        if let Outcome::Running(Ok(progress)) = &outcome {
            self.metrics.record(restore, progress);
        }
        Box::pin(report(context, &observed, outcome)).await?;
        result
    }
}
