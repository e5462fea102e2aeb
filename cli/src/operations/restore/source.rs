//! Selects the KvBackup of a restore, and describes the recovery point.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kvfleet_crds::{KvBackup, KvCluster};

use crate::{
    connect::Kubernetes,
    error::{Error, Result},
    operations::{
        backups,
        cluster::{label, refusal},
    },
    output::age,
};

/// Returns the named KvBackup of the cluster's namespace, or the cluster's only one.
pub(super) async fn select(kubernetes: &Kubernetes, cluster: &KvCluster, name: Option<&str>) -> Result<KvBackup> {
    if let Some(name) = name {
        return kubernetes.get(&cluster.namespace().unwrap_or_default(), name.trim()).await;
    }
    let (mut backups, label) = (backups::of_cluster(kubernetes, cluster).await?, label(cluster));
    if backups.len() > 1 {
        let names = backups.iter().map(ResourceExt::name_any).collect::<Vec<_>>().join(", ");
        return Err(Error::usage(format!(
            "{label} has several KvBackups ({names}); choose one with --backup"
        )));
    }
    let remedy = "name that of another cluster with --backup, or apply a KvRestore with from.repository";
    backups
        .pop()
        .ok_or_else(|| Error::not_found(format!("{label} has no KvBackup; {remedy}")))
}

/// Rejects a time before the first recovery point. Only the restore itself finds a gap between points.
pub(super) fn check_time(backup: &KvBackup, time: Option<Timestamp>) -> Result<()> {
    let status = backup
        .status
        .as_ref()
        .filter(|status| status.observed_generation == backup.metadata.generation);
    match (time, status.and_then(|status| status.earliest_point.as_ref())) {
        (Some(time), Some(earliest)) if time < earliest.0 => Err(refusal(format!(
            "--time {time} is before the earliest recovery point of KvBackup {}, {}",
            backup.name_any(),
            earliest.0
        ))),
        _ => Ok(()),
    }
}

pub(super) fn describe(backup: &KvBackup, time: Option<Timestamp>, now: Timestamp) -> String {
    let dated = |time: Timestamp| {
        format!(
            "{time} ({} ago)",
            age(Duration::try_from(now.duration_since(time)).unwrap_or_default())
        )
    };
    let point = match time {
        Some(time) => format!("the newest at or before {}", dated(time)),
        None => "the newest, which includes recent deletes; choose another with --time".to_owned(),
    };
    let behind = backup.status.as_ref().and_then(|status| status.behind_since.as_ref());
    let behind = behind.filter(|since| time.is_none_or(|time| time > since.0));
    let warning = behind.map(|since| format!("Warning:         the backup is complete only up to {}\n", dated(since.0)));
    format!(
        "Backup:          KvBackup {} of KvCluster {}, in {}\nRecovery point:  {point}\n{}",
        backup.name_any(),
        backup.spec.cluster_ref.name,
        backup.spec.repository,
        warning.unwrap_or_default()
    )
}
