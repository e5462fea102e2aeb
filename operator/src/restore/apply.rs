//! Executes a [`Step`]. Caches can lag, so a Job is created only after reads from the API server.

use std::io::ErrorKind;

use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::{Api, ResourceExt, api::ListParams, core::Selector};
use kvfleet_crds::{
    KvRestore,
    names::{LABEL_MANAGED_BY, LABEL_OWNER, MANAGER},
    restore::StandbyMode,
};
use tokio::sync::Mutex;

use super::{
    job::build,
    notes::ConsentNotes,
    observe::{ANNOTATION_INPUTS, ANNOTATION_OVERWRITES, Observed, ProgressPoller, attempt, failed_attempts, is_own, job_name},
    plan::Step,
    status::Outcome,
    validate::{Blocker, Validated},
};
use crate::{
    error::{Error, chain},
    kvbackup::{
        diagnose, filling,
        job::{self, is_starting},
        network_policy,
        outcome::JobOutcome,
        poll::PollError,
        repository_ca::RepositoryCa,
    },
    runtime::{caches::workloads::WorkloadCaches, context::Context, key::key},
    tenant::missing::tenants_without_data,
};

/// The in-memory state of one KvRestore object.
#[derive(Default)]
pub struct RestoreState {
    pub notes: ConsentNotes,
    pub repository_ca: RepositoryCa,
    progress: ProgressPoller,
}

pub async fn apply(
    context: &Context,
    observed: &Observed,
    step: Step<'_>,
    starting: &Mutex<()>,
    state: &mut RestoreState,
) -> Result<Outcome, Error> {
    Ok(match step {
        Step::Wait(blocker) => Outcome::Blocked(blocker),
        Step::Hold(_) => Outcome::Unchanged,
        Step::AlreadyPromoted => Outcome::AlreadyPromoted,
        Step::Start(validated) => {
            let _guard = starting.lock().await;
            Box::pin(start(context, observed, &validated)).await?
        }
        Step::Replace(outdated) => {
            job::delete(context, outdated).await?;
            match observed.restore.spec.standby {
                Some(_) => Outcome::Starting { cause: None },
                None => Outcome::Unchanged,
            }
        }
        Step::Follow(job, Some(pod)) if !is_starting(pod) => Box::pin(follow(context, observed, job, pod, state)).await,
        Step::Follow(job, pod) => Outcome::Starting {
            cause: Box::pin(diagnose::job(context, job, pod)).await,
        },
        Step::Record(_, result) if result.failure.is_none() && observed.restore.spec.standby > Some(StandbyMode::Follow) => {
            Box::pin(finish_promotion(context, observed, result)).await
        }
        Step::Record(job, result) => Outcome::Ended {
            result,
            attempt: attempt(job),
            inputs_hash: job.annotations().get(ANNOTATION_INPUTS).cloned().unwrap_or_default(),
        },
    })
}

/// Tells a running pod whether it may replace records, and reads its progress.
async fn follow(context: &Context, observed: &Observed, job: &Job, pod: &Pod, state: &mut RestoreState) -> Outcome {
    if job.annotations().contains_key(ANNOTATION_OVERWRITES)
        && let Err(error) = state.notes.decide(context, observed, pod).await
    {
        let message = format!("shard 0 must record that the pod {} may run: {}", pod.name_any(), chain(&error));
        return Outcome::Blocked(Blocker::waiting(message));
    }
    Outcome::Running(match state.progress.get(pod).await {
        // A container runs before its program listens.
        Err(PollError::Connect(ErrorKind::ConnectionRefused)) if diagnose::is_new(pod) => Err(PollError::NotRunning),
        progress => progress,
    })
}

/// Finds the Tenants without data before the completion is recorded, because they would then be created empty.
async fn finish_promotion(context: &Context, observed: &Observed, result: Box<JobOutcome>) -> Outcome {
    let without_data = match &observed.cluster {
        Some(cluster) => tenants_without_data(context, cluster).await,
        None => Ok(Vec::new()),
    };
    match without_data {
        Ok(without_data) => Outcome::Promoted { result, without_data },
        Err(error) => {
            tracing::warn!(restore = observed.restore.name_any(), error = %chain(&error), "cannot list the promoted tenants");
            Outcome::Blocked(Blocker::waiting(
                "the tenants are promoted, and the restore completes once every shard responds: see the conditions of the KvCluster",
            ))
        }
    }
}

/// Creates the Job in place of a failed one, unless a Job of another restore of the cluster is unfinished.
async fn start(context: &Context, observed: &Observed, validated: &Validated<'_>) -> Result<Outcome, Error> {
    let restore = &*observed.restore;
    let (namespace, name) = key(restore);
    let workload = &validated.workload;
    // A stale KvRestore may since have completed or been refused.
    let live = Api::<KvRestore>::namespaced(context.client.clone(), &namespace)
        .get_metadata_opt(&name)
        .await;
    let live = live.map_err(Error::kubernetes(format!("read KvRestore {namespace}/{name}")))?;
    if live.is_none_or(|live| live.resource_version() != restore.resource_version()) {
        return Err(Error::Stale);
    }
    let api = Api::<Job>::namespaced(context.client.clone(), &namespace);
    let of_cluster: Selector = workload.selector().into_iter().filter(|(key, _)| key != LABEL_OWNER).collect();
    let jobs = api.list(&ListParams::default().labels_from(&of_cluster)).await;
    let jobs = jobs.map_err(Error::kubernetes(format!("list the restore Jobs of {namespace}")))?;
    if let Some(other) = jobs
        .iter()
        .find(|job| job.name_any() != job_name(restore) && job::end(job).is_none())
    {
        let message = format!(
            "the Job {} of another restore of the same cluster has not ended: if its KvRestore is gone, delete it",
            other.name_any()
        );
        return Ok(Outcome::Blocked(Blocker::waiting(message)));
    }
    let name = job_name(restore);
    let started = Outcome::Started(validated.cluster_id.to_owned());
    let existing = api.get_opt(&name).await;
    match existing.map_err(Error::kubernetes(format!("read Job {namespace}/{name}")))? {
        None => {}
        Some(job) if is_own(restore, &job) && attempt(&job) >= failed_attempts(restore) => return Ok(started),
        Some(job) if is_own(restore, &job) => job::delete(context, &job).await?,
        Some(job) if job.labels().get(LABEL_MANAGED_BY).is_some_and(|manager| manager == MANAGER) => {
            let message = format!("the Job {name} of an earlier KvRestore is being deleted: if it stays, delete it");
            return Ok(Outcome::Blocked(Blocker::waiting(message)));
        }
        Some(_) => {
            return Err(Error::NotOwned {
                kind: "Job".to_owned(),
                name,
            });
        }
    }

    // A repository that lacks its newest objects would yield an earlier recovery point without an error.
    let filling = filling::find(context, &namespace, |pod| filling::mounts(pod, workload.repository));
    if let Some(message) = Box::pin(filling).await? {
        return Ok(Outcome::Blocked(Blocker::waiting(message)));
    }

    Box::pin(network_policy::apply(context, workload)).await?;
    let job = build(restore, validated, observed.agent_node.clone())?;
    Box::pin(job::create(context, &job)).await?;
    Ok(started)
}

/// Deletes a Job that a sidecar keeps running, once the stored status has its result. So a crash of the operator cannot lose the result.
pub async fn stop_recorded_job(context: &Context, workloads: &WorkloadCaches, restore: &KvRestore) -> Result<(), Error> {
    let is_recorded = |job: &Job| restore.is_completed() || attempt(job) < failed_attempts(restore);
    match workloads.jobs.get(&(key(restore).0, job_name(restore))) {
        Some(job) if is_own(restore, &job) && is_recorded(&job) && job::end(&job).is_none() => job::delete(context, &job).await,
        _ => Ok(()),
    }
}
