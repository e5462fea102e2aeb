//! The KvBackup controller: validate, apply the agent, poll it, run drills, status.
//!
//! It is not on the backup's path: the agent keeps working without the operator. A KvBackup has no finalizer, and the operator never
//! touches a repository.

mod agent;
mod drill;
mod metrics;
mod progress;
mod status;
mod validate;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::{api::core::v1::LimitRangeItem, jiff::Timestamp};
use kube::ResourceExt;
use kvfleet_crds::{KvBackup, KvBackupStatus, KvCluster, conditions::Reason};

use self::{
    metrics::{BackupMetrics, RecoveryPoints},
    progress::{POLL_INTERVAL, Progress},
    status::Activity,
    validate::{Validated, validate},
};
use crate::{
    error::{Error, ErrorKind, chain},
    expiry, floor,
    kvbackup::{repository_ca::RepositoryCa, workload::is_hibernated},
    runtime::{
        caches::triggers::Queues,
        context::Context,
        controller::{self, Reconciler, object_state::ObjectState},
        limit_ranges::limit_ranges,
    },
};

/// Time for the caches of Deployments, Jobs and pods to sync. After it, the status reports them as missing.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
const SYNC_RETRY: Duration = Duration::from_millis(250);
/// Time for which a failure to apply the agent may resolve by itself, before the backup is reported as stopped.
const APPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval between reads of the LimitRanges, which the operator does not watch.
const LIMIT_RANGE_INTERVAL: Duration = Duration::from_secs(60);

struct BackupReconciler {
    context: Arc<Context>,
    points: Arc<RecoveryPoints>,
}

#[derive(Default)]
struct ReconcileState {
    first_reconcile: Option<Instant>,
    /// The repository and cluster id that `progress` describes.
    source: (Option<String>, Option<String>),
    progress: Progress,
    apply_failing_since: Option<Instant>,
    limit_ranges: Vec<LimitRangeItem>,
    limit_ranges_read: Option<Instant>,
    repository_ca: RepositoryCa,
}

/// Runs the controller until the future is dropped.
pub async fn run(context: Arc<Context>, triggers: Queues<KvBackup>) {
    let caches = context.caches.backup_caches();
    let points = Arc::<RecoveryPoints>::default();
    context.metrics.add_collector(Box::new(BackupMetrics {
        stores: caches.iter().map(|cache| cache.store.clone()).collect(),
        points: points.clone(),
    }));
    let reconciler = BackupReconciler {
        context: context.clone(),
        points,
    };
    controller::run_optional(&context, reconciler, caches, triggers).await;
}

impl Reconciler for BackupReconciler {
    const KIND: &'static str = "KvBackup";
    type Object = KvBackup;
    type State = ReconcileState;

    async fn reconcile(&self, backup: &Arc<KvBackup>, state: &mut ObjectState<ReconcileState>) -> Result<Option<Duration>, Error> {
        let context = &*self.context;
        let state = &mut state.data;
        let namespace = backup.namespace().unwrap_or_default();
        if backup.metadata.deletion_timestamp.is_some() {
            return Ok(None);
        }
        let waited = state.first_reconcile.get_or_insert_with(Instant::now).elapsed();
        if context.caches.workloads(&namespace).is_none() && waited < SYNC_TIMEOUT {
            return Ok(Some(SYNC_RETRY));
        }

        if state.limit_ranges_read.is_none_or(|time| time.elapsed() >= LIMIT_RANGE_INTERVAL) {
            state.limit_ranges = limit_ranges(context, &namespace).await?;
            state.limit_ranges_read = Some(Instant::now());
        }

        // The agent's progress is valid only for one repository and one cluster.
        let cluster = context.caches.cluster(&(namespace.clone(), backup.spec.cluster_ref.name.clone()));
        let mut status = status::baseline(backup, cluster.as_deref());
        let source = (status.repository.clone(), status.cluster_id.clone());
        if state.source != source {
            state.source = source;
            state.progress = Progress::default();
        }

        let now = Timestamp::now();
        let validated = validate(backup);
        let activity = match &validated {
            Ok(validated) => Box::pin(run_agent(context, validated, cluster.as_deref(), state, now)).await,
            Err(error) => Activity::failed(error),
        };
        self.points.record(&context.caches, backup, state.progress.point());

        let mut observations = vec![status::update(&mut status, &activity, &state.progress, now)];
        let is_running = matches!(activity, Activity::Running { .. });
        if let Ok(validated) = &validated {
            let cluster = if is_running { cluster.as_deref() } else { None };
            observations.push(Box::pin(drill::reconcile(context, validated, cluster, &state.limit_ranges, &mut status, now)).await);
        }
        if is_running {
            observations.extend(state.progress.health());
        }
        let warning = Box::pin(state.repository_ca.warning(context, &namespace, &backup.spec.repository, now)).await;
        observations.extend(expiry::condition(warning));

        status::set_conditions(&mut status, observations, backup.metadata.generation, now);
        Box::pin(report(context, backup, &status, &mut state.progress)).await?;
        Ok(Some(POLL_INTERVAL))
    }

    fn max_backoff(&self, _: &KvBackup, _: &ReconcileState) -> Duration {
        POLL_INTERVAL
    }
}

/// Applies the agent's objects, and polls it if that is due.
async fn run_agent(
    context: &Context,
    validated: &Validated<'_>,
    cluster: Option<&KvCluster>,
    state: &mut ReconcileState,
    now: Timestamp,
) -> Activity {
    let backup = validated.backup;
    // An agent of this release cannot read such a cluster, so the one that runs must stay.
    if let Some(cause) = cluster.and_then(floor::obstacle) {
        return Activity::StopRequired(cause);
    }

    // The pods only delay a later change, so this failure must not report a working backup as stopped. The next poll repeats the attempt.
    if let Err(error) = agent::delete_ended_pods(context, backup).await {
        tracing::warn!(backup = backup.name_any(), error = %chain(&error), "cannot delete the agent's ended pods");
    }

    let usable = match cluster.and_then(|cluster| context.caches.standby_of(cluster)).zip(cluster) {
        // A promoted tenant takes writes, which must not wait for the slowest tenant.
        Some((restore, cluster)) if restore.has_restored_into(cluster) => Ok(cluster),
        Some((restore, _)) => Err(Activity::Standby(restore.name_any())),
        None => validate::usable_cluster(backup, cluster).map_err(|message| Activity::Stopped(Reason::CLUSTER_UNAVAILABLE, message)),
    };
    let cluster = match usable {
        Ok(cluster) => cluster,
        Err(stopped) => {
            return match agent::remove(context, backup).await {
                Ok(()) => stopped,
                Err(error) => Activity::failed(&error),
            };
        }
    };
    let agent = match agent::Agent::build(validated, cluster, &state.limit_ranges, &context.config) {
        Ok(agent) => agent,
        Err(error) => return Activity::failed(&error),
    };
    let failure = agent.apply(context).await.err();
    state.apply_failing_since = failure.as_ref().map(|_| state.apply_failing_since.unwrap_or_else(Instant::now));
    let has_lasted = state.apply_failing_since.is_some_and(|since| since.elapsed() >= APPLY_TIMEOUT);
    let suspension = if backup.spec.suspend {
        Some("the agent is stopped: set suspend to false to continue")
    } else {
        is_hibernated(cluster).then_some("the agent is stopped while the KvCluster is hibernated, and continues when it wakes")
    };
    if let Some(error) = &failure
        && (error.kind() == ErrorKind::Permanent || has_lasted || suspension.is_some())
    {
        return Activity::failed(error);
    }
    if let Some(message) = suspension {
        return Activity::Stopped(Reason::SUSPENDED, message.to_owned());
    }
    if state.progress.is_poll_due(now) {
        let response = agent.poll(context).await;
        let explain = |cause| failure.map_or(cause, |error| chain(&error));
        state.progress.record(response.map_err(explain), now);
    }
    Activity::Running {
        max_lag: validated.max_lag,
    }
}

/// Writes the status if it has changed, and then the events, so that a conflict does not repeat them.
async fn report(context: &Context, backup: &KvBackup, status: &KvBackupStatus, progress: &mut Progress) -> Result<(), Error> {
    if backup.status.as_ref() != Some(status) {
        status::write(context, backup, status).await?;
    }
    let changes = status::events(&backup.status.clone().unwrap_or_default(), status);
    for event in changes
        .into_iter()
        .chain(progress.take_restarts().into_iter().map(status::chain_restarted))
    {
        context.event(backup, event.type_, &event.reason, event.action, event.note).await;
    }
    Ok(())
}
