//! Finds and deletes the Job and the pods of a KvRestore that have no owner, as after a namespace restore. They are never adopted,
//! because their arguments hold an earlier consent or mode.

use std::sync::Arc;

use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::ResourceExt;
use kvfleet_crds::KvRestore;

use crate::{
    error::Error,
    kvbackup::{
        job,
        workload::{Component, is_selected},
    },
    runtime::{apply::adoption::controller, caches::workloads::WorkloadCaches, context::Context, key::key},
};

pub struct Orphans {
    jobs: Vec<Arc<Job>>,
    pods: Vec<Arc<Pod>>,
}

impl Orphans {
    pub fn find(workloads: &WorkloadCaches, restore: &KvRestore) -> Self {
        let cluster = (key(restore).0, restore.spec.cluster_ref.name.clone());
        Orphans {
            jobs: select(workloads.jobs.of_cluster(&cluster), restore),
            pods: select(workloads.pods.of_cluster(&cluster), restore),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.pods.is_empty()
    }

    /// Does nothing until the stored status has ended the consent, because the orphans may be the only sign that the KvRestore is old.
    pub async fn delete(&self, context: &Context, restore: &KvRestore) -> Result<(), Error> {
        let stored = restore.status.as_ref().and_then(|status| status.consent.as_ref());
        let is_recorded = stored.is_some_and(|stored| stored.expires_at.is_none() || Some(&stored.id) != restore.metadata.uid.as_ref());
        if restore.spec.acknowledge_data_loss.is_some() && !is_recorded && !restore.is_completed() {
            return Ok(());
        }
        for orphan in &self.jobs {
            job::delete(context, orphan).await?;
        }
        for orphan in &self.pods {
            job::delete_pod(context, orphan).await?;
        }
        Ok(())
    }
}

fn select<K: ResourceExt>(mut objects: Vec<Arc<K>>, restore: &KvRestore) -> Vec<Arc<K>> {
    let selector = Component::Restore.selector(&restore.spec.cluster_ref.name, &restore.name_any());
    objects.retain(|object| {
        let metadata = object.meta();
        is_selected(object.as_ref(), &selector) && controller(metadata).is_none() && metadata.deletion_timestamp.is_none()
    });
    objects
}
