//! Reads the inputs of a KvRestore's reconcile. Only the LimitRanges and the versions of the user's objects come from the API server.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{LimitRangeItem, Pod, Secret},
    },
    jiff::Timestamp,
};
use kube::ResourceExt;
use kvfleet_api::backup::RestoreReport;
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, backup::PodSettings, restore::KvRestoreStatus};

use super::orphans::Orphans;
use crate::{
    error::Error,
    expiry::Warning,
    kvbackup::{
        job::agent_node,
        poll::{self, PollError},
        versions,
    },
    runtime::{apply::adoption::controller, context::Context, key::key, limit_ranges::limit_ranges},
};

/// The annotation of a Job with the number of attempts that failed before it.
pub const ANNOTATION_ATTEMPT: &str = "kvfleet.dev/attempt";
/// The annotation of a Job with the hash of its inputs.
pub const ANNOTATION_INPUTS: &str = "kvfleet.dev/inputs-hash";
/// The annotation of a Job with the value of `spec.standby` that it runs.
pub const ANNOTATION_STANDBY: &str = "kvfleet.dev/standby";
/// The annotation of a Job that has `--overwrite`, so that its pod waits for an approval.
pub const ANNOTATION_OVERWRITES: &str = "kvfleet.dev/overwrites";
/// Interval between attempts to claim the consent of a restore that has stalled.
const CLAIM_RETRY: Duration = Duration::from_secs(15);

/// The state of the claim of `acknowledgeDataLoss` on shard 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The restore has no `acknowledgeDataLoss`, or has completed.
    Unneeded,
    /// Shard 0 has a claim, and status has ended the consent if that is of another object.
    Recorded,
    /// Shard 0 has the claim of an earlier KvRestore with the same name and spec.
    Taken,
    /// Nothing is known, for this reason.
    Failed(String),
}

impl Claim {
    /// Returns the time after which to try again.
    pub fn retry_delay(&self) -> Option<Duration> {
        matches!(self, Claim::Failed(_)).then_some(CLAIM_RETRY)
    }
}

pub struct Observed {
    pub restore: Arc<KvRestore>,
    /// Validation and the plan need an `Observed`, so they cannot refuse a restore before its consent is claimed.
    pub claim: Claim,
    pub cluster: Option<Arc<KvCluster>>,
    /// The KvBackup in `from.backupRef`.
    pub backup: Option<Arc<KvBackup>>,
    /// The KvCluster of that KvBackup.
    pub backup_cluster: Option<Arc<KvCluster>>,
    /// The resource version of the identity Secret, if it exists.
    pub identity_version: Option<String>,
    /// The resource versions of the repository's Secrets and CA bundle. Read only for a standby.
    pub repository_versions: Vec<String>,
    /// Set if the CA of `from.repository` is expiring.
    pub ca_warning: Option<Warning>,
    /// The tenants in `into` whose Tenant is placed.
    pub placed_targets: Vec<String>,
    /// All KvRestores of the cluster.
    pub restores: Vec<Arc<KvRestore>>,
    /// The Job of the current attempt. A Job whose failure is already in status does not count.
    pub job: Option<Arc<Job>>,
    /// Whether a Job or a pod of this restore has no owner.
    pub has_orphans: bool,
    /// The kvbackup pods of the cluster.
    pub pods: Vec<Arc<Pod>>,
    /// The node of the agent that mounts the repository's volume.
    pub agent_node: Option<String>,
    pub limit_ranges: Vec<LimitRangeItem>,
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

    /// Returns `spec.pod`, with the KvBackup's values in its unset fields. Resources are not inherited: they are sized for the agent.
    pub fn pod_settings(&self) -> PodSettings {
        fn or<T: Default + PartialEq>(own: T, inherited: T) -> T {
            if own == T::default() { inherited } else { own }
        }
        let own = self.restore.spec.pod.clone();
        let inherited = self.backup.as_ref().map(|backup| backup.spec.pod.clone()).unwrap_or_default();
        PodSettings {
            image: own.image.or(inherited.image),
            service_account_name: own.service_account_name.or(inherited.service_account_name),
            resources: own.resources,
            node_selector: or(own.node_selector, inherited.node_selector),
            tolerations: or(own.tolerations, inherited.tolerations),
            labels: or(own.labels, inherited.labels),
            annotations: or(own.annotations, inherited.annotations),
            egress: own.egress.or(inherited.egress),
        }
    }

    /// Returns the name of the initial restore, while the cluster waits for it.
    pub fn awaited_restore(&self) -> Option<&str> {
        self.cluster.as_ref()?.awaited_restore()
    }

    /// Whether the restore has `standby`, and the cluster accepts it.
    pub fn is_standby(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| self.restore.is_standby_of(cluster))
    }

    /// Whether the cluster waits for this restore.
    pub fn is_awaited(&self) -> bool {
        self.awaited_restore() == Some(&self.restore.name_any())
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
pub async fn observe(context: &Context, restore: &Arc<KvRestore>, orphans: &Orphans, claim: Claim) -> Result<Option<Observed>, Error> {
    let caches = &context.caches;
    let spec = &restore.spec;
    let (namespace, _) = key(&**restore);
    let named = |name: &str| (namespace.clone(), name.to_owned());
    let cluster = named(&spec.cluster_ref.name);
    let Some(workloads) = caches.workloads(&namespace) else {
        return Ok(None);
    };
    let Some(restores) = caches.restores_of(&cluster) else {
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
    let repository = backup
        .as_ref()
        .map(|backup| &backup.spec.repository)
        .or(spec.from.repository.as_ref());
    let agent_node = repository.and_then(|repository| agent_node(&workloads.pods.in_namespace(&namespace), repository));
    let mut observed = Observed {
        restore: restore.clone(),
        claim,
        cluster: caches.cluster(&cluster),
        backup_cluster: backup
            .as_ref()
            .and_then(|backup| caches.cluster(&named(&backup.spec.cluster_ref.name))),
        backup: backup.clone(),
        identity_version: None,
        repository_versions: Vec::new(),
        ca_warning: None,
        placed_targets: targets.filter(is_placed).collect(),
        restores,
        job: job.filter(|job| is_own(restore, job) && attempt(job) >= failed_attempts(restore)),
        has_orphans: !orphans.is_empty(),
        pods: workloads.pods.of_cluster(&cluster),
        agent_node,
        limit_ranges: limit_ranges(context, &namespace).await?,
        now: Timestamp::now(),
    };
    // The operator may read Secrets only in the namespace of a KvCluster.
    if observed.cluster.is_some()
        && let Some(name) = observed.identity_secret()
    {
        observed.identity_version = versions::of::<Secret>(context, &namespace, name).await?;
    }
    if let Some(repository) = repository
        && observed.is_standby()
    {
        observed.repository_versions = Box::pin(versions::of_repository(context, &namespace, repository)).await?;
    }
    Ok(Some(observed))
}

pub const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Polls the progress of a running restore at a bounded rate. Each status write triggers a reconcile, which must not poll again at once.
#[derive(Default)]
pub struct ProgressPoller {
    pod_uid: Option<String>,
    last: Option<(Instant, Result<RestoreReport, PollError>)>,
}

impl ProgressPoller {
    /// Returns the pod's report, which is at most [`POLL_INTERVAL`] old.
    pub async fn get(&mut self, pod: &Pod) -> Result<RestoreReport, PollError> {
        if self.pod_uid != pod.metadata.uid {
            self.pod_uid = pod.uid();
            self.last = None;
        }
        if let Some((_, result)) = self.last.as_ref().filter(|(time, _)| time.elapsed() < POLL_INTERVAL) {
            return result.clone();
        }
        let result = poll::status(pod).await;
        self.last = Some((Instant::now(), result.clone()));
        result
    }
}
