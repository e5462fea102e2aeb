//! Caches of the Deployments, Jobs, pods and NetworkPolicies of kvbackup, indexed by KvCluster. Their watches start on first use, so an
//! operator without backups or restores has none.

use std::{fmt::Debug, sync::Arc};

use futures::{FutureExt, future};
use k8s_openapi::api::{
    apps::v1::Deployment,
    batch::v1::Job,
    core::v1::{Container, Pod, PodSpec},
    networking::v1::NetworkPolicy,
};
use kube::{Api, Client, Resource, api::PartialObjectMeta};
use kvfleet_crds::names::{BACKUP_APPLICATION, LABEL_APPLICATION, LABEL_MANAGED_BY, MANAGER};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::SetOnce;

use super::{packed::PackedCache, scope::Scope, typed::WatchTask, watch};
use crate::runtime::key::Key;

/// Triggers the KvBackups and KvRestores of a cluster.
pub type Dependents = Arc<dyn Fn(&Key) + Send + Sync>;

pub struct WorkloadCaches {
    /// Without their spec.
    pub deployments: Arc<PackedCache<Deployment>>,
    /// Without their spec.
    pub jobs: Arc<PackedCache<Job>>,
    /// Their spec has only the node, the claims and the names of the init containers.
    pub pods: Arc<PackedCache<Pod>>,
    pub network_policies: Arc<PackedCache<PartialObjectMeta<NetworkPolicy>>>,
    started: Arc<SetOnce<()>>,
}

impl WorkloadCaches {
    pub(super) fn open(client: &Client, scope: &Scope, dependents: &Dependents, watches: &mut Vec<WatchTask>) -> Self {
        let mut delayed = Vec::new();
        let caches = WorkloadCaches {
            deployments: open(scope.api(client), trim_deployment, dependents, &mut delayed),
            jobs: open(scope.api(client), trim_job, dependents, &mut delayed),
            pods: open(scope.api(client), trim_pod, dependents, &mut delayed),
            network_policies: open(scope.api(client), trim_metadata, dependents, &mut delayed),
            started: Arc::default(),
        };
        let started = caches.started.clone();
        let watch = async move {
            started.wait().await;
            future::join_all(delayed).await;
        };
        watches.push(watch.boxed());
        caches
    }

    /// Starts the watches if necessary, and returns whether their initial lists are complete.
    pub(super) fn start(&self) -> bool {
        // Only the first call sets it.
        let _ = self.started.set(());
        self.deployments.is_listed() && self.jobs.is_listed() && self.pods.is_listed() && self.network_policies.is_listed()
    }
}

fn open<K>(api: Api<K>, trim: fn(&mut K), dependents: &Dependents, watches: &mut Vec<WatchTask>) -> Arc<PackedCache<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let ours = watch::config().labels(&format!("{LABEL_MANAGED_BY}={MANAGER},{LABEL_APPLICATION}={BACKUP_APPLICATION}"));
    let dependents = dependents.clone();
    PackedCache::open(api, ours, trim, watches, move |cluster| dependents(&cluster))
}

fn trim_metadata<K: Resource>(object: &mut K) {
    let metadata = object.meta_mut();
    metadata.managed_fields = None;
    if let Some(annotations) = &mut metadata.annotations {
        annotations.retain(|key, _| key.starts_with("kvfleet.dev/"));
    }
}

fn trim_deployment(deployment: &mut Deployment) {
    trim_metadata(deployment);
    deployment.spec = None;
}

fn trim_job(job: &mut Job) {
    trim_metadata(job);
    job.spec = None;
}

fn trim_pod(pod: &mut Pod) {
    trim_metadata(pod);
    pod.spec = pod.spec.take().map(|spec| {
        let claims = spec
            .volumes
            .into_iter()
            .flatten()
            .filter(|volume| volume.persistent_volume_claim.is_some());
        let init = spec.init_containers.into_iter().flatten().map(|container| Container {
            name: container.name,
            ..Container::default()
        });
        PodSpec {
            node_name: spec.node_name,
            init_containers: Some(init.collect()),
            volumes: Some(claims.collect()),
            ..PodSpec::default()
        }
    });
}
