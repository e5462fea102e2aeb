//! Builds, creates and deletes the Job of a restore, a drill or moves.

use std::sync::Arc;

use k8s_openapi::api::{
    batch::v1::{
        Job, JobCondition, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyOnPodConditionsPattern,
        PodFailurePolicyRule,
    },
    core::v1::{NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, PodTemplateSpec},
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
};
use kvfleet_api::backup::EXIT_REFUSED;
use kvfleet_crds::{
    backup::Repository,
    names::{ANNOTATION_SPEC_HASH, BACKUP_APPLICATION, LABEL_COMPONENT, MANAGER},
};

use super::{
    filling::{fills_claim, mounts},
    pod::spec_hash,
    workload::{Component, Workload},
};
use crate::{
    cluster::has_ended,
    error::{Error, was_written},
    runtime::context::Context,
};

/// The exit code of an invalid command line.
pub const EXIT_USAGE: i32 = 2;
/// The annotation of a Job with the node that it must run on. The cache omits the spec of a Job.
const ANNOTATION_NODE: &str = "kvfleet.dev/node";
/// Time for kvbackup to drop its staged records. It also bounds the life of a sidecar that ignores SIGTERM.
const GRACE_SECONDS: i64 = 15;

#[derive(Clone, Debug, Default)]
pub struct JobOptions {
    /// The number of retries after a transient failure. An eviction counts only if there is no deadline.
    pub backoff_limit: i32,
    pub deadline_seconds: Option<i64>,
    /// The node to run on: see [`agent_node`].
    pub node: Option<String>,
}

/// Builds a Job that fails at once if running the command again cannot help. `name` has at most 63 characters.
pub fn build(workload: &Workload, name: String, mut template: PodTemplateSpec, options: JobOptions) -> Job {
    let pod = template.spec.get_or_insert_default();
    pod.restart_policy = Some("Never".to_owned());
    pod.termination_grace_period_seconds = Some(GRACE_SECONDS);
    let mut metadata = workload.metadata(name);
    let hash = template.metadata.as_ref().and_then(spec_hash).unwrap_or_default();
    metadata
        .annotations
        .get_or_insert_default()
        .insert(ANNOTATION_SPEC_HASH.to_owned(), hash.to_owned());
    if let Some(node) = options.node {
        metadata
            .annotations
            .get_or_insert_default()
            .insert(ANNOTATION_NODE.to_owned(), node.clone());
        require_node(pod, node);
    }
    let disruption = PodFailurePolicyRule {
        action: "Ignore".to_owned(),
        on_exit_codes: None,
        on_pod_conditions: Some(vec![PodFailurePolicyOnPodConditionsPattern {
            type_: "DisruptionTarget".to_owned(),
            status: "True".to_owned(),
        }]),
    };
    let permanent = PodFailurePolicyRule {
        action: "FailJob".to_owned(),
        on_exit_codes: Some(PodFailurePolicyOnExitCodesRequirement {
            container_name: Some(BACKUP_APPLICATION.to_owned()),
            operator: "In".to_owned(),
            values: vec![EXIT_USAGE, i32::from(EXIT_REFUSED)],
        }),
        on_pod_conditions: None,
    };
    // Only a deadline bounds the evictions of a pod that fills its node's disk.
    let disruption = options.deadline_seconds.map(|_| disruption);
    Job {
        metadata,
        spec: Some(JobSpec {
            backoff_limit: Some(options.backoff_limit),
            active_deadline_seconds: options.deadline_seconds,
            pod_failure_policy: Some(PodFailurePolicy {
                rules: disruption.into_iter().chain([permanent]).collect(),
            }),
            template,
            ..JobSpec::default()
        }),
        status: None,
    }
}

/// Returns the node of an agent that mounts the repository's volume, which may be attachable to only one node. `pods` are the kvbackup
/// pods of the namespace.
pub fn agent_node(pods: &[Arc<Pod>], repository: &Repository) -> Option<String> {
    let is_live = |pod: &Pod| pod.metadata.deletion_timestamp.is_none() && !has_ended(pod);
    let is_agent = |component: &String| component == Component::Backup.as_str();
    pods.iter()
        .filter(|pod| is_live(pod) && pod.labels().get(LABEL_COMPONENT).is_some_and(is_agent) && mounts(pod, repository))
        .find_map(|pod| pod.spec.as_ref()?.node_name.clone())
}

/// Whether the Job must be replaced, because its newest pod has not started and the agent's `node` has changed.
pub fn is_misplaced(job: &Job, last_pod: Option<&Pod>, node: Option<&str>) -> bool {
    last_pod.is_some_and(is_starting) && job.annotations().get(ANNOTATION_NODE).map(String::as_str) != node
}

/// Whether the Job has another pod template than `desired`.
pub fn is_outdated(job: &Job, desired: &Job) -> bool {
    spec_hash(&job.metadata) != spec_hash(&desired.metadata)
}

/// Returns the condition with which the Job has ended. A Job whose pod has an ordinary sidecar never ends.
pub fn end(job: &Job) -> Option<&JobCondition> {
    let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.status == "True" && matches!(condition.type_.as_str(), "Complete" | "Failed"))
}

pub fn is_starting(pod: &Pod) -> bool {
    phase(pod).is_none_or(|phase| phase == "Pending")
}

/// Whether the pod is being deleted, or its node has stopped responding. A Job waits for such a pod until the node confirms its end.
pub fn is_lost(pod: &Pod) -> bool {
    let condition = |type_: &str, status: &str| {
        let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.find(|condition| condition.type_ == type_ && condition.status == status)
    };
    // The kubelet changes both conditions together, except for a readiness gate. The node controller changes only Ready.
    let is_unready = condition("Ready", "False").is_some_and(|ready| ready.reason.as_deref() != Some("ReadinessGatesNotReady"));
    pod.metadata.deletion_timestamp.is_some() || (is_unready && condition("ContainersReady", "True").is_some())
}

fn phase(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.phase.as_deref()
}

fn require_node(pod: &mut PodSpec, node: String) {
    let nodes = pod.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    let required = nodes.required_during_scheduling_ignored_during_execution.get_or_insert_default();
    // This replaces the architecture requirement, which the agent's node already meets.
    required.node_selector_terms = vec![NodeSelectorTerm {
        match_expressions: None,
        match_fields: Some(vec![NodeSelectorRequirement {
            key: "metadata.name".to_owned(),
            operator: "In".to_owned(),
            values: Some(vec![node]),
        }]),
    }];
}

/// Creates the Job unless one with its name exists. A Job's template is immutable, so it is never updated.
pub async fn create(context: &Context, job: &Job) -> Result<(), Error> {
    let namespace = job.namespace().unwrap_or_default();
    let name = job.name_any();
    let parameters = PostParams {
        field_manager: Some(MANAGER.to_owned()),
        dry_run: false,
    };
    match Api::<Job>::namespaced(context.client.clone(), &namespace)
        .create(&parameters, job)
        .await
    {
        Ok(_) => tracing::info!(namespace, name, "created a Job"),
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        Err(error) => return Err(Error::kubernetes(format!("create Job {namespace}/{name}"))(error)),
    }
    Ok(())
}

/// Deletes a pod that no controller would delete, unless it is gone or has been replaced. A pod that [fills a claim](fills_claim) stays.
pub async fn delete_pod(context: &Context, pod: &Pod) -> Result<(), Error> {
    if fills_claim(pod) {
        return Ok(());
    }

    let namespace = pod.namespace().unwrap_or_default();
    let name = pod.name_any();
    let parameters = DeleteParams::default().preconditions(Preconditions {
        uid: pod.uid(),
        resource_version: None,
    });
    let api = Api::<Pod>::namespaced(context.client.clone(), &namespace);
    if was_written(api.delete(&name, &parameters).await, format!("delete Pod {namespace}/{name}"))? {
        let reason = pod.status.as_ref().and_then(|status| status.reason.as_deref());
        tracing::info!(namespace, name, phase = phase(pod), reason, "deleted a pod");
    }
    Ok(())
}

/// Deletes the Job and its pods, unless it is gone or has been replaced.
pub async fn delete(context: &Context, job: &Job) -> Result<(), Error> {
    let namespace = job.namespace().unwrap_or_default();
    let name = job.name_any();
    let parameters = DeleteParams::background().preconditions(Preconditions {
        uid: job.uid(),
        resource_version: None,
    });
    let api = Api::<Job>::namespaced(context.client.clone(), &namespace);
    if was_written(api.delete(&name, &parameters).await, format!("delete Job {namespace}/{name}"))? {
        tracing::info!(namespace, name, "deleted a Job");
    }
    Ok(())
}
