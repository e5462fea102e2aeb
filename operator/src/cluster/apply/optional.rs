//! Applies optional features: inherited metadata on existing objects, the PodMonitor, and the removal of disabled objects.
//!
//! Runs after the plan's step, so an error here blocks no replacement or rollout. Only this cluster's objects are changed.

use std::time::{Duration, Instant};

use k8s_openapi::{
    api::{
        core::v1::{PersistentVolumeClaim, Pod, Secret, ServiceAccount},
        networking::v1::NetworkPolicy,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions},
};
use kvfleet_crds::{cluster::InheritedMetadata, names::ANNOTATION_SPEC_HASH};

use crate::{
    cluster::{
        objects::{
            inherited,
            pod_monitor::{self, PodMonitor},
        },
        observe::{Observed, claims},
        validate::Validated,
    },
    error::{Error, ignore_not_found},
    runtime::{
        apply::{Object, adoption::is_orphan_of, apply, difference},
        context::Context,
    },
};

/// Interval between reads of unwatched objects, in a cluster that uses `inheritedMetadata` or a PodMonitor.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The last check that found the Secrets and the PodMonitor up to date. They are not watched here.
pub struct LastCheck {
    generation: Option<i64>,
    at: Instant,
}

struct Applier<'a> {
    context: &'a Context,
    validated: &'a Validated,
    observed: &'a Observed,
    drifted: Vec<String>,
}

/// Returns the objects that differed, each as `Kind name`. While the cluster is paused, they are not written.
///
/// # Errors
/// [`Error::InvalidSpec`] if a PodMonitor is requested but its CRD is not installed.
pub async fn ensure(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    spec_hash: &str,
    last_check: &mut Option<LastCheck>,
) -> Result<Vec<String>, Error> {
    let mut applier = Applier {
        context,
        validated,
        observed,
        drifted: Vec::new(),
    };
    applier.patch_shard_metadata().await?;
    if observed.shard != 0 {
        return Ok(applier.drifted);
    }
    applier.remove_disabled(spec_hash).await?;
    let spec = &validated.spec;
    let generation = observed.cluster.metadata.generation;
    let is_used = spec.monitoring.pod_monitor || spec.inherited_metadata != InheritedMetadata::default();
    let is_fresh = |last_check: &LastCheck| last_check.generation == generation && (!is_used || last_check.at.elapsed() < RECHECK_INTERVAL);
    if !last_check.as_ref().is_some_and(is_fresh) {
        applier.patch_secret_metadata().await?;
        applier.ensure_pod_monitor().await?;
        *last_check = applier.drifted.is_empty().then(|| LastCheck {
            generation,
            at: Instant::now(),
        });
    }
    Ok(applier.drifted)
}

impl Applier<'_> {
    /// Patches pods and PVCs in place: a label must not restart a pod, and the PVC template is immutable.
    async fn patch_shard_metadata(&mut self) -> Result<(), Error> {
        let Applier {
            context,
            validated,
            observed,
            ..
        } = *self;
        let for_pods = inherited::for_pods(&validated.spec);
        let inherited = &validated.spec.inherited_metadata;
        let set = context
            .caches
            .stateful_set(&(validated.namespace.clone(), validated.names.stateful_set(observed.shard)));
        if !set.is_some_and(|set| is_owned(&set.metadata, validated)) {
            return Ok(());
        }
        for pod in context.caches.pods(&observed.key()) {
            if observed
                .members
                .iter()
                .any(|member| Some(&member.pod) == pod.metadata.name.as_ref())
            {
                self.patch_inherited::<Pod>(&pod.metadata, &for_pods).await?;
            }
        }
        for claim in &observed.claims {
            let is_member_claim = claims::ordinal(&validated.names, &claim.name_any()).is_some();
            if is_member_claim && claims::cluster_of(claim) == Some(&validated.cluster_id) {
                self.patch_inherited::<PersistentVolumeClaim>(&claim.metadata, inherited).await?;
            }
        }
        Ok(())
    }

    async fn patch_secret_metadata(&mut self) -> Result<(), Error> {
        let validated = self.validated;
        let params = ListParams::default().labels(&validated.names.selector_text());
        let listed = self.api::<Secret>().list_metadata(&params).await;
        let secrets = match listed.map_err(Error::kubernetes(format!("list the Secrets of {}", validated.namespace))) {
            // A cluster that was created paused has no Secrets yet, and the operator has no permission to list them.
            Err(error) if error.is_rbac_denied() && validated.spec.maintenance.paused => return Ok(()),
            listed => listed?,
        };
        for secret in secrets {
            if is_owned(&secret.metadata, validated) {
                self.patch_inherited::<Secret>(&secret.metadata, &validated.spec.inherited_metadata)
                    .await?;
            }
        }
        Ok(())
    }

    async fn remove_disabled(&mut self, spec_hash: &str) -> Result<(), Error> {
        let Applier {
            context,
            validated,
            observed,
            ..
        } = *self;
        let exists = |kind, name: &String| context.caches.version(kind, &(validated.namespace.clone(), name.clone())).is_some();
        let policy = validated.names.network_policy();
        if !validated.spec.network_policy.enabled && exists("NetworkPolicy", &policy) {
            self.remove::<NetworkPolicy>(&policy).await?;
        }
        let account = validated.names.service_account();
        let is_replaced = validated.spec.service_account_name.as_ref().is_some_and(|named| *named != account);
        if is_replaced && exists("ServiceAccount", &account) {
            // A failed rollout falls back to the previous template, whose pods cannot be created without their ServiceAccount.
            let pods = context.caches.pods(&observed.key());
            let is_rolled_out = pods
                .iter()
                .all(|pod| pod.annotations().get(ANNOTATION_SPEC_HASH).is_some_and(|hash| hash == spec_hash));
            if is_rolled_out && !pods.is_empty() && observed.members.iter().all(|member| member.is_pod_ready()) {
                self.remove::<ServiceAccount>(&account).await?;
            }
        }
        Ok(())
    }

    async fn ensure_pod_monitor(&mut self) -> Result<(), Error> {
        let Some(monitor) = pod_monitor::build(self.validated) else {
            return match self.remove::<PodMonitor>(&self.validated.names.pod_monitor()).await {
                // Custom Roles need not grant access to an unused kind.
                Err(error) if error.is_rbac_denied() => Ok(()),
                removed => removed,
            };
        };
        // Only a list distinguishes a missing kind from a missing object.
        let listed = self.api::<PodMonitor>().list_metadata(&ListParams::default().limit(1)).await;
        if ignore_not_found(listed).map_err(Error::kubernetes("list PodMonitors"))?.is_none() {
            return Err(Error::InvalidSpec {
                field: "monitoring.podMonitor",
                problem: "this Kubernetes cluster has no PodMonitors: install the Prometheus Operator with its CustomResourceDefinition \
                          podmonitors.monitoring.coreos.com, or set the field to false"
                    .to_owned(),
            });
        }
        if difference(self.context, &monitor).await?.is_some() && self.record_drift::<PodMonitor>(&monitor.name_any()) {
            apply(self.context, monitor).await?;
        }
        Ok(())
    }

    async fn patch_inherited<K: Object>(&mut self, live: &ObjectMeta, inherited: &InheritedMetadata) -> Result<(), Error> {
        let name = live.name.as_deref().unwrap_or_default();
        if live.deletion_timestamp.is_none()
            && let Some(patch) = inherited::patch(live, inherited)
            && self.record_drift::<K>(name)
        {
            let patched = self
                .api::<K>()
                .patch_metadata(name, &PatchParams::default(), &Patch::Merge(patch))
                .await;
            ignore_not_found(patched).map_err(self.failed::<K>("put inheritedMetadata on", name))?;
        }
        Ok(())
    }

    async fn remove<K: Object>(&mut self, name: &str) -> Result<(), Error> {
        let api = self.api::<K>();
        let live = ignore_not_found(api.get_metadata(name).await).map_err(self.failed::<K>("read", name))?;
        let is_ours = |live: &ObjectMeta| is_owned(live, self.validated) || is_orphan_of(live, &self.validated.names.labels());
        if let Some(live) = live.filter(|live| is_ours(&live.metadata) && live.metadata.deletion_timestamp.is_none())
            && self.record_drift::<K>(name)
        {
            let params = DeleteParams::default().preconditions(Preconditions {
                uid: live.metadata.uid,
                resource_version: live.metadata.resource_version,
            });
            ignore_not_found(api.delete(name, &params).await).map_err(self.failed::<K>("delete", name))?;
            tracing::info!(kind = %K::kind(&()), namespace = self.validated.namespace, name, "deleted the object of a disabled feature");
        }
        Ok(())
    }

    /// Records that an object differs, and returns whether it may be written.
    fn record_drift<K: Object>(&mut self, name: &str) -> bool {
        self.drifted.push(format!("{} {name}", K::kind(&())));
        !self.validated.spec.maintenance.paused
    }

    fn api<K: Object>(&self) -> Api<K> {
        Api::namespaced(self.context.client.clone(), &self.validated.namespace)
    }

    fn failed<K: Object>(&self, verb: &str, name: &str) -> impl FnOnce(kube::Error) -> Error + use<K> {
        Error::kubernetes(format!("{verb} {} {}/{name}", K::kind(&()), self.validated.namespace))
    }
}

fn is_owned(object: &ObjectMeta, validated: &Validated) -> bool {
    let mut owners = object.owner_references.iter().flatten();
    owners.any(|owner| owner.uid == validated.owner.uid && owner.controller == Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    #[test]
    fn object_of_another_owner_is_not_owned() {
        let validated = validate(&observed("{storage: {size: 1Gi}}"), &config()).unwrap();
        let owned_by = |owner| ObjectMeta {
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        };
        let mut other = validated.owner.clone();
        other.uid = "another".to_owned();
        assert!(is_owned(&owned_by(validated.owner.clone()), &validated));
        assert!(!is_owned(&owned_by(other), &validated) && !is_owned(&ObjectMeta::default(), &validated));
    }
}
