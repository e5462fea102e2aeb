//! Runs the drills of a KvBackup, one Job at a time.
//!
//! The name of a Job ends with its number, and the status counts the finished ones. So a stale cache or a restart of the operator can
//! neither start a drill twice nor count it twice.

mod job;
mod schedule;

use k8s_openapi::{
    api::core::v1::{LimitRangeItem, Pod},
    jiff::Timestamp,
};
use kube::ResourceExt;
use kvfleet_crds::{KvBackupStatus, KvCluster, conditions::Observation, names::ANNOTATION_DRILL_REQUESTED};

use self::schedule::Schedule;
use super::validate::Validated;
use crate::{
    error::{Error, chain},
    hash,
    kvbackup::{
        self, diagnose, network_policy,
        outcome::{last_pod, outcome},
        workload::{Component, Workload, is_hibernated, is_selected},
    },
    runtime::{apply::adoption::controller, context::Context},
};

/// Records a drill that has ended, starts one that is due, and returns the Verified condition. None starts without `cluster`.
pub async fn reconcile(
    context: &Context,
    validated: &Validated<'_>,
    cluster: Option<&KvCluster>,
    limit_ranges: &[LimitRangeItem],
    status: &mut KvBackupStatus,
    now: Timestamp,
) -> Observation {
    let schedule = Schedule::of(validated);
    if cluster.is_some() {
        schedule.note_resumption(status, now);
    }
    schedule.note_first_due(status, now);
    let blocker = step(context, validated, cluster, limit_ranges, status, now).await;
    let blocker = blocker.unwrap_or_else(|error| Some(chain(&error)));
    schedule.condition(status, blocker.as_deref(), now)
}

/// Returns the reason why the next drill makes no progress, if one is known.
async fn step(
    context: &Context,
    validated: &Validated<'_>,
    cluster: Option<&KvCluster>,
    limit_ranges: &[LimitRangeItem],
    status: &mut KvBackupStatus,
    now: Timestamp,
) -> Result<Option<String>, Error> {
    let backup = validated.backup;
    let cluster_key = (backup.namespace().unwrap_or_default(), backup.spec.cluster_ref.name.clone());
    let Some(caches) = context.caches.workloads(&cluster_key.0) else {
        return Ok(None);
    };
    let selector = Component::Drill.selector(&cluster_key.1, &validated.owner.name);
    let mut jobs = caches.jobs.of_cluster(&cluster_key);
    jobs.retain(|job| is_selected(&**job, &selector));
    let [last, next] = [0, 1].map(|offset| job_name(validated, status, status.drills.finished.saturating_add(offset)));
    // The result of the last Job is stored. It is kept for its log, unless a sidecar keeps it running.
    for job in jobs
        .iter()
        .filter(|job| job.name_any() != next && (job.name_any() != last || kvbackup::job::end(job).is_none()))
    {
        kvbackup::job::delete(context, job).await?;
    }
    let pods = caches.pods.of_cluster(&cluster_key);
    // A restored pod belongs to no Job, so nothing would limit its time or delete it.
    let is_restored =
        |pod: &Pod| is_selected(pod, &selector) && controller(&pod.metadata).is_none() && pod.metadata.deletion_timestamp.is_none();
    for pod in pods.iter().filter(|pod| is_restored(pod)) {
        kvbackup::job::delete_pod(context, pod).await?;
    }
    let running = jobs.iter().find(|job| job.name_any() == next);
    if let Some(job) = running
        && let Some(outcome) = outcome(job, &pods)
    {
        schedule::record(
            status,
            &next,
            outcome,
            job.annotations().get(ANNOTATION_DRILL_REQUESTED).cloned(),
            now,
        );
        return Ok(None);
    }
    if let Some(job) = running
        && context.caches.cluster(&cluster_key).is_some_and(|cluster| is_hibernated(&cluster))
    {
        return kvbackup::job::delete(context, job).await.map(|()| None);
    }
    let request = backup.annotations().get(ANNOTATION_DRILL_REQUESTED);
    let schedule = Schedule::of(validated);
    let Some(cluster) = cluster else { return Ok(None) };
    if running.is_none() && !schedule.is_due(status, request, now) {
        return Ok(None);
    }
    let workload = Workload {
        limit_ranges,
        ..job::workload(validated, cluster, &context.config)
    };
    let node = kvbackup::job::agent_node(&caches.pods.in_namespace(&cluster_key.0), workload.repository);
    let is_misplaced = running.is_some_and(|job| kvbackup::job::is_misplaced(job, last_pod(job, &pods), node.as_deref()));
    let desired = job::build(&workload, next, request, schedule.timeout(), node)?;
    network_policy::apply(context, &workload).await?;
    match running {
        // An edit may fix a drill that cannot start, so the drill starts again.
        Some(job) if is_misplaced || kvbackup::job::is_outdated(job, &desired) => kvbackup::job::delete(context, job).await.map(|()| None),
        Some(job) => Ok(diagnose::job(context, job, last_pod(job, &pods)).await),
        None => kvbackup::job::create(context, &desired).await.map(|()| None),
    }
}

/// The hash separates the Jobs of an earlier KvBackup, repository or cluster, whose numbers start again.
fn job_name(validated: &Validated, status: &KvBackupStatus, number: u32) -> String {
    let source = serde_json::json!([validated.owner.uid, status.repository, status.cluster_id]);
    let hash = hash::short(source.to_string().as_bytes());
    format!("{}-drill-{hash:.5}-{number}", validated.owner.name)
}
