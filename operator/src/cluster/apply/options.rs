//! What members can run without: inherited metadata on objects that exist, the PodMonitor, and the removal of what was switched off.
//!
//! In: the spec and the caches. Out: the objects that differed, as `Kind name`; in a pause they are only named. It runs after the plan's
//! step, so a refusal here holds up no replacement and no rollout. Absent: objects that are not this cluster's.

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
    error::Error,
    runtime::{
        adoption::is_orphan_of,
        apply::{Object, apply, difference},
        context::Context,
    },
};

/// How often what is not watched is read again, in a cluster that uses it.
const RECHECK: Duration = Duration::from_secs(30);

/// When Secrets and the PodMonitor, which are not watched, were found as this generation wants them.
pub struct Checked {
    generation: Option<i64>,
    at: Instant,
}

struct Pass<'a> {
    context: &'a Context,
    validated: &'a Validated,
    observed: &'a Observed,
    differing: Vec<String>,
}

/// # Errors
/// [`Error::Kubernetes`]; [`Error::NotOwned`]; [`Error::InvalidSpec`] for a PodMonitor where there is no such kind.
pub async fn ensure(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    spec_hash: &str,
    checked: &mut Option<Checked>,
) -> Result<Vec<String>, Error> {
    let mut pass = Pass {
        context,
        validated,
        observed,
        differing: Vec::new(),
    };
    pass.stamp_shard().await?;
    if observed.shard != 0 {
        return Ok(pass.differing);
    }
    pass.remove_switched_off(spec_hash).await?;
    let (spec, generation) = (&validated.spec, observed.cluster.metadata.generation);
    let is_used = spec.monitoring.pod_monitor || spec.inherited_metadata != InheritedMetadata::default();
    let is_fresh = |checked: &Checked| checked.generation == generation && (!is_used || checked.at.elapsed() < RECHECK);
    if !checked.as_ref().is_some_and(is_fresh) {
        pass.stamp_secrets().await?;
        pass.pod_monitor().await?;
        *checked = pass.differing.is_empty().then(|| Checked {
            generation,
            at: Instant::now(),
        });
    }
    Ok(pass.differing)
}

impl Pass<'_> {
    /// In place: a pod is not made again for a label, and the template of claims cannot change.
    async fn stamp_shard(&mut self) -> Result<(), Error> {
        let Pass {
            context,
            validated,
            observed,
            ..
        } = *self;
        let (inherited, of_pods) = (&validated.spec.inherited_metadata, inherited::of_pods(&validated.spec));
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
                self.stamp::<Pod>(&pod.metadata, &of_pods).await?;
            }
        }
        for claim in &observed.claims {
            let is_named = claims::ordinal(&validated.names, &claim.name_any()).is_some();
            if is_named && claims::cluster_of(claim) == Some(&validated.cluster_id) {
                self.stamp::<PersistentVolumeClaim>(&claim.metadata, inherited).await?;
            }
        }
        Ok(())
    }

    async fn stamp_secrets(&mut self) -> Result<(), Error> {
        let validated = self.validated;
        let ours = ListParams::default().labels(&validated.names.selector_text());
        let listed = self.api::<Secret>().list_metadata(&ours).await;
        let secrets = match listed.map_err(Error::kubernetes(format!("list the Secrets of {}", validated.namespace))) {
            // A cluster that was made paused has no Secrets yet, and no right to them.
            Err(error) if error.lacks_right() && validated.spec.maintenance.paused => return Ok(()),
            listed => listed?,
        };
        for secret in secrets {
            if is_owned(&secret.metadata, validated) {
                self.stamp::<Secret>(&secret.metadata, &validated.spec.inherited_metadata).await?;
            }
        }
        Ok(())
    }

    async fn remove_switched_off(&mut self, spec_hash: &str) -> Result<(), Error> {
        let Pass {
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
            // A rollout that fails goes back to the template before it, whose pods cannot be made without their account.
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

    async fn pod_monitor(&mut self) -> Result<(), Error> {
        let Some(monitor) = pod_monitor::build(self.validated) else {
            return match self.remove::<PodMonitor>(&self.validated.names.pod_monitor()).await {
                // Roles that were written by hand need not name a kind that is not used.
                Err(error) if error.lacks_right() => Ok(()),
                removed => removed,
            };
        };
        // Only a list tells a missing kind from a missing object.
        let listed = self.api::<PodMonitor>().list_metadata(&ListParams::default().limit(1)).await;
        if found(listed).map_err(Error::kubernetes("list PodMonitors"))?.is_none() {
            return Err(Error::InvalidSpec {
                field: "monitoring.podMonitor",
                problem: "this Kubernetes cluster has no PodMonitors: install the Prometheus Operator with its CustomResourceDefinition \
                          podmonitors.monitoring.coreos.com, or set the field to false"
                    .to_owned(),
            });
        }
        if difference(self.context, &monitor).await?.is_some() && self.note::<PodMonitor>(&monitor.name_any()) {
            apply(self.context, monitor).await?;
        }
        Ok(())
    }

    async fn stamp<K: Object>(&mut self, live: &ObjectMeta, inherited: &InheritedMetadata) -> Result<(), Error> {
        let name = live.name.as_deref().unwrap_or_default();
        if live.deletion_timestamp.is_none()
            && let Some(patch) = inherited::patch(live, inherited)
            && self.note::<K>(name)
        {
            let patched = self
                .api::<K>()
                .patch_metadata(name, &PatchParams::default(), &Patch::Merge(patch))
                .await;
            found(patched).map_err(self.failed::<K>("put inheritedMetadata on", name))?;
        }
        Ok(())
    }

    async fn remove<K: Object>(&mut self, name: &str) -> Result<(), Error> {
        let api = self.api::<K>();
        let live = found(api.get_metadata(name).await).map_err(self.failed::<K>("read", name))?;
        let is_ours = |live: &ObjectMeta| is_owned(live, self.validated) || is_orphan_of(live, &self.validated.names.labels());
        if let Some(live) = live.filter(|live| is_ours(&live.metadata) && live.metadata.deletion_timestamp.is_none())
            && self.note::<K>(name)
        {
            let this_one = DeleteParams::default().preconditions(Preconditions {
                uid: live.metadata.uid,
                resource_version: live.metadata.resource_version,
            });
            found(api.delete(name, &this_one).await).map_err(self.failed::<K>("delete", name))?;
            tracing::info!(kind = %K::kind(&()), namespace = self.validated.namespace, name, "deleted what was switched off");
        }
        Ok(())
    }

    /// Notes that an object differs, and answers whether it may be written.
    fn note<K: Object>(&mut self, name: &str) -> bool {
        self.differing.push(format!("{} {name}", K::kind(&())));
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

/// By the code alone: for a kind that does not exist the API server answers in plain text.
fn found<T>(answer: kube::Result<T>) -> kube::Result<Option<T>> {
    match answer {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    #[test]
    fn a_namesake_of_another_owner_is_not_ours_to_remove() {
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
