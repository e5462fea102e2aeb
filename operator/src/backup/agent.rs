//! The agent of a KvBackup: a Deployment of one pod that runs `kvbackup run`.

use std::sync::Arc;

use k8s_openapi::api::{
    apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy},
    core::v1::{LimitRangeItem, Pod},
};
use kube::{Api, ResourceExt, api::DeleteParams};
use kvfleet_crds::{
    KvBackup, KvCluster,
    conditions::Reason,
    names::{ANNOTATION_FULL_REQUESTED, ClusterNames},
};

use super::{progress::Response, validate::Validated};
use crate::{
    cluster::{has_ended, objects::metadata::matching},
    config::Config,
    error::{Error, ignore_not_found},
    hash,
    kvbackup::{
        diagnose, filling, job, network_policy, outcome, pod, poll,
        workload::{Component, Workload, is_hibernated, is_selected},
    },
    runtime::{apply::apply_after, caches::workloads::WorkloadCaches, context::Context, key::key},
};

/// The ended pods that one reconcile deletes. A node that rejects the agent can leave thousands.
const MAX_DELETIONS: usize = 32;

pub struct Agent<'a> {
    workload: Workload<'a>,
    deployment: Deployment,
}

impl<'a> Agent<'a> {
    pub fn build(
        validated: &Validated<'a>,
        cluster: &'a KvCluster,
        limit_ranges: &'a [LimitRangeItem],
        config: &'a Config,
    ) -> Result<Self, Error> {
        let spec = &validated.backup.spec;
        let workload = Workload {
            certificate_secret: Some(ClusterNames::new(cluster.name_any()).backup_tls_secret()),
            limit_ranges,
            ..validated.workload(Component::Backup, cluster, config)
        };
        let mut flags = vec![
            format!("--writer={}", validated.owner.uid),
            format!("--interval={}", spec.interval.as_str()),
            format!("--full-every={}", spec.full_every.as_str()),
            format!("--retention={}", spec.retention.as_str()),
            format!("--bytes-per-second={}", spec.bytes_per_second.as_str()),
        ];
        let recipients = spec.encryption.iter().flat_map(|encryption| &encryption.recipients);
        flags.extend(recipients.map(|recipient| format!("--recipient={}", recipient.trim())));
        let request = validated.backup.annotations().get(ANNOTATION_FULL_REQUESTED);
        flags.extend(request.map(|value| format!("--full-request={}", hash::short(value.as_bytes()))));
        let mut template = pod::template(&workload, flags)?;
        if spec.encryption.is_none() {
            // The agent refuses an encrypted repository unless it is told not to encrypt. Release 0.7.0 rejects this value as a flag.
            pod::set_variable(&mut template, "KVBACKUP_RECIPIENT", "none");
        }
        let deployment = Deployment {
            metadata: workload.metadata(deployment_name(validated.backup)),
            spec: Some(DeploymentSpec {
                replicas: Some(i32::from(!spec.suspend && !is_hibernated(cluster))),
                revision_history_limit: Some(1),
                selector: matching(workload.selector()),
                // A volume may be attachable to only one node.
                strategy: Some(DeploymentStrategy {
                    type_: Some("Recreate".to_owned()),
                    rolling_update: None,
                }),
                template,
                ..DeploymentSpec::default()
            }),
            status: None,
        };
        Ok(Agent { workload, deployment })
    }

    /// # Errors
    /// [`Error::Halted`] while Velero fills a volume through the agent's pod, which a change of the Deployment would delete. Also while it
    /// fills the repository through another pod, because the agent would see only a part of it.
    pub async fn apply(&self, context: &Context) -> Result<(), Error> {
        network_policy::apply(context, &self.workload).await?;

        let namespace = self.workload.namespace();
        let is_relevant = |pod: &Pod| is_selected(pod, &self.workload.selector()) || filling::mounts(pod, self.workload.repository);
        let check = Box::pin(ensure_filled(context, &namespace, is_relevant));
        apply_after(context, self.deployment.clone(), check).await
    }

    /// Returns the agent's status, or the reason why there is none.
    pub async fn poll(&self, context: &Context) -> Result<Response, String> {
        let caches = context.caches.workloads(&self.workload.namespace()).ok_or(
            "the operator cannot list Deployments, Jobs, pods and NetworkPolicies: apply the RBAC of this version's chart, and see the operator's log",
        )?;
        let pods = caches.pods.of_cluster(&key(self.workload.cluster));
        let current = pods.iter().filter(|pod| self.is_current(pod));
        let Some(pod) = current.max_by_key(|pod| pod.creation_timestamp()) else {
            return Err(self.missing_pod(caches, &pods));
        };
        match poll::status(pod).await {
            Ok(status) => {
                let restarts = outcome::container(pod).map(|container| container.restart_count);
                Ok(Response {
                    process: (pod.uid(), restarts),
                    status,
                })
            }
            Err(error) => {
                let diagnosis = diagnose::pod(context, pod).await;
                Err(diagnosis.unwrap_or_else(|| format!("pod {}: {error}", pod.name_any())))
            }
        }
    }

    /// A pod of an earlier template may report on another repository.
    fn is_current(&self, pod: &Pod) -> bool {
        let template = self.deployment.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref());
        is_selected(pod, &self.workload.selector())
            && pod.metadata.deletion_timestamp.is_none()
            && pod::spec_hash(&pod.metadata) == template.and_then(pod::spec_hash)
    }

    fn missing_pod(&self, caches: &WorkloadCaches, pods: &[Arc<Pod>]) -> String {
        let live = caches.deployments.get(&key(&self.deployment));
        let mut conditions = live
            .iter()
            .flat_map(|live| &live.status)
            .flat_map(|status| status.conditions.iter().flatten());
        let failure = conditions.find(|condition| condition.type_ == "ReplicaFailure" && condition.status == "True");
        // The quoted name of the rejected pod changes with each attempt.
        let cause = failure.and_then(|failure| failure.message.as_deref());
        let cause = cause.map(|message| message.split_once("is forbidden: ").map_or(message, |(_, cause)| cause));
        let name = self.deployment.name_any();
        if let Some(cause) = cause {
            return outcome::truncated(&format!("the Deployment {name} cannot create its pod: {cause}"));
        }

        let message = format!("the Deployment {name} has no pod of the current spec yet");
        let is_stopping = |pod: &Pod| is_selected(pod, &self.workload.selector()) && pod.metadata.deletion_timestamp.is_some();
        let stopping = pods.iter().filter(|pod| is_stopping(pod)).min_by_key(|pod| pod.name_any());
        match stopping.and_then(|pod| Some((pod.name_any(), pod.spec.as_ref()?.node_name.as_ref()?))) {
            Some((pod, node)) => {
                format!("{message}, and the pod {pod} on the node {node} is terminating: check that node, and the pod's finalizers")
            }
            None => message,
        }
    }
}

/// Deletes the agent's pods that have ended, for example after an eviction. Its ReplicaSet keeps them, and with the strategy `Recreate`
/// they delay the pod of the next template by ten minutes (kubernetes/kubernetes#128798).
pub async fn delete_ended_pods(context: &Context, backup: &KvBackup) -> Result<(), Error> {
    let cluster = (key(backup).0, backup.spec.cluster_ref.name.clone());
    let Some(caches) = context.caches.workloads(&cluster.0) else {
        return Ok(());
    };

    let selector = Component::Backup.selector(&cluster.1, &backup.name_any());
    let mut pods = caches.pods.of_cluster(&cluster);
    pods.retain(|pod| is_selected(pod.as_ref(), &selector) && pod.metadata.deletion_timestamp.is_none());
    for pod in pods.iter().filter(|pod| has_ended(pod)).take(MAX_DELETIONS) {
        job::delete_pod(context, pod).await?;
    }
    Ok(())
}

/// Fails with [`Error::Halted`] while Velero fills a volume through a pod that `is_relevant`.
async fn ensure_filled(context: &Context, namespace: &str, is_relevant: impl Fn(&Pod) -> bool) -> Result<(), Error> {
    match filling::find(context, namespace, is_relevant).await? {
        Some(message) => Err(Error::Halted {
            reason: Reason::RESTORING,
            message,
        }),
        None => Ok(()),
    }
}

/// Deletes the agent of a cluster that is gone or not ready for backups. Otherwise it would follow a new cluster of the same name, and
/// back up a half-finished restore.
///
/// # Errors
/// [`Error::Halted`] while Velero fills a volume through the agent's pod.
pub async fn remove(context: &Context, backup: &KvBackup) -> Result<(), Error> {
    let namespace = backup.namespace().unwrap_or_default();
    let name = deployment_name(backup);
    let caches = context.caches.workloads(&namespace);
    if caches.is_none_or(|caches| caches.deployments.get(&(namespace.clone(), name.clone())).is_none()) {
        return Ok(());
    }
    let cluster = (namespace.clone(), backup.spec.cluster_ref.name.clone());
    if context.caches.cluster(&cluster).is_none() {
        // The cache also omits a KvCluster that this operator cannot read. Its backup must continue.
        let live = Api::<KvCluster>::namespaced(context.client.clone(), &namespace)
            .get_metadata_opt(&cluster.1)
            .await;
        if live
            .map_err(Error::kubernetes(format!("read KvCluster {namespace}/{}", cluster.1)))?
            .is_some()
        {
            return Ok(());
        }
    }

    let selector = Component::Backup.selector(&cluster.1, &backup.name_any());
    ensure_filled(context, &namespace, |pod| is_selected(pod, &selector)).await?;

    let api = Api::<Deployment>::namespaced(context.client.clone(), &namespace);
    let deleted = ignore_not_found(api.delete(&name, &DeleteParams::background()).await);
    deleted.map_err(Error::kubernetes(format!("delete Deployment {namespace}/{name}")))?;
    Ok(())
}

fn deployment_name(backup: &KvBackup) -> String {
    format!("{}-backup", backup.name_any())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        backup::validate::validate,
        cluster::fixtures::config,
        kvbackup::fixtures::{BUCKET, backup, cluster},
    };

    #[test]
    fn each_request_for_a_full_copy_gives_the_agent_another_argument() {
        let [first, second] = ["first", "second"].map(|request| {
            let mut backup = backup(BUCKET);
            let cluster = cluster("");
            let config = config();
            backup
                .annotations_mut()
                .insert(ANNOTATION_FULL_REQUESTED.to_owned(), request.to_owned());
            serde_yaml::to_string(
                &Agent::build(&validate(&backup).unwrap(), &cluster, &[], &config)
                    .unwrap()
                    .deployment,
            )
            .unwrap()
        });
        assert!(first != second && first.contains("--full-request="));
    }

    #[test]
    fn backup_without_encryption_says_so_in_a_way_that_earlier_images_ignore() {
        let backup = backup(BUCKET);
        let cluster = cluster("");
        let config = config();
        let agent = Agent::build(&validate(&backup).unwrap(), &cluster, &[], &config).unwrap();
        let text = serde_json::to_string(&agent.deployment).unwrap();
        assert!(text.contains(r#"{"name":"KVBACKUP_RECIPIENT","value":"none"}"#), "{text}");
        assert!(text.contains("--retention=168h") && !text.contains("--recipient"), "{text}");
    }

    #[test]
    fn encrypted_backup_builds_expected_deployment_without_the_identity() {
        let backup = backup(&format!(
            "{BUCKET}, encryption: {{recipients: [\"age1x\\r\\n\"], identitySecret: key}}"
        ));
        let cluster = cluster("");
        let config = config();
        let agent = Agent::build(&validate(&backup).unwrap(), &cluster, &[], &config).unwrap();
        let text = serde_yaml::to_string(&agent.deployment).unwrap();
        assert!(!text.contains("identity"));
        insta::assert_snapshot!(text);
    }
}
