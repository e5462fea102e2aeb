//! Reads the inputs of a KvRestore's reconcile. Only the version of the identity Secret comes from the API server.

use std::sync::Arc;

use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{Pod, Secret},
    },
    jiff::Timestamp,
};
use kube::{Api, ResourceExt};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, restore::KvRestoreStatus};

use crate::{
    error::Error,
    runtime::{adoption::controller, context::Context, key::key},
};

/// The annotation of a Job with the number of attempts that failed before it.
pub const ANNOTATION_ATTEMPT: &str = "kvfleet.dev/attempt";
/// The annotation of a Job with the hash of its inputs.
pub const ANNOTATION_INPUTS: &str = "kvfleet.dev/inputs-hash";

pub struct Observed {
    pub restore: Arc<KvRestore>,
    pub cluster: Option<Arc<KvCluster>>,
    /// The KvBackup in `from.backupRef`.
    pub backup: Option<Arc<KvBackup>>,
    /// The KvCluster of that KvBackup.
    pub backup_cluster: Option<Arc<KvCluster>>,
    /// The resource version of the identity Secret, if it exists.
    pub identity_version: Option<String>,
    /// The tenants in `into` whose Tenant is placed.
    pub placed_targets: Vec<String>,
    /// All KvRestores of the cluster.
    pub restores: Vec<Arc<KvRestore>>,
    /// The Job of the current attempt. A Job whose failure is already in status does not count.
    pub job: Option<Arc<Job>>,
    /// The kvbackup pods of the cluster.
    pub pods: Vec<Arc<Pod>>,
    pub now: Timestamp,
}

impl Observed {
    pub fn status(&self) -> KvRestoreStatus {
        self.restore.status.clone().unwrap_or_default()
    }

    pub fn identity_secret(&self) -> Option<&str> {
        let of_backup = || self.backup.as_ref()?.spec.encryption.as_ref()?.identity_secret.as_deref();
        self.restore.spec.from.identity_secret.as_deref().or_else(of_backup)
    }
}

pub fn job_name(restore: &KvRestore) -> String {
    format!("{}-restore", restore.name_any())
}

pub fn failed_attempts(restore: &KvRestore) -> u32 {
    let failed = restore.status.as_ref().and_then(|status| status.failed_attempts.as_ref());
    failed.map_or(0, |failed| failed.count)
}

/// Returns the number of attempts that failed before the Job.
pub fn attempt(job: &Job) -> u32 {
    let number = job.annotations().get(ANNOTATION_ATTEMPT);
    number.and_then(|number| number.parse().ok()).unwrap_or_default()
}

pub fn is_own(restore: &KvRestore, job: &Job) -> bool {
    controller(&job.metadata).is_some_and(|owner| Some(&owner.uid) == restore.metadata.uid.as_ref())
}

/// Returns `None` until the caches have synced.
pub async fn observe(context: &Context, restore: &Arc<KvRestore>) -> Result<Option<Observed>, Error> {
    let (caches, spec, (namespace, _)) = (&context.caches, &restore.spec, key(&**restore));
    let named = |name: &str| (namespace.clone(), name.to_owned());
    let cluster = named(&spec.cluster_ref.name);
    let (Some(workloads), Some(restores)) = (caches.workloads(&namespace), caches.restores_of(&cluster)) else {
        return Ok(None);
    };
    if spec.from.backup_ref.is_some() && caches.backups_of(&cluster).is_none() {
        return Ok(None);
    }
    let backup = spec.from.backup_ref.as_ref().and_then(|name| caches.backup(&named(name)));
    let is_placed = |name: &String| {
        let tenants = caches.tenants_named(&cluster, Some(name));
        tenants
            .iter()
            .any(|tenant| tenant.status.as_ref().is_some_and(|status| status.quota.is_some()))
    };
    let targets = spec.tenants.iter().flatten().filter_map(|tenant| tenant.into.clone());
    let job = workloads.jobs.get(&named(&job_name(restore)));
    let mut observed = Observed {
        restore: restore.clone(),
        cluster: caches.cluster(&cluster),
        backup_cluster: backup
            .as_ref()
            .and_then(|backup| caches.cluster(&named(&backup.spec.cluster_ref.name))),
        backup,
        identity_version: None,
        placed_targets: targets.filter(is_placed).collect(),
        restores,
        job: job.filter(|job| is_own(restore, job) && attempt(job) >= failed_attempts(restore)),
        pods: workloads.pods.of_cluster(&cluster),
        now: Timestamp::now(),
    };
    // The operator may read Secrets only in the namespace of a KvCluster.
    if let Some(name) = observed.identity_secret().filter(|_| observed.cluster.is_some()) {
        let secret = Api::<Secret>::namespaced(context.client.clone(), &namespace)
            .get_metadata_opt(name)
            .await;
        let secret = secret.map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
        observed.identity_version = secret.and_then(|secret| secret.resource_version());
    }
    Ok(Some(observed))
}
