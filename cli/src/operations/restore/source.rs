//! Selects the KvBackup of a restore, and describes the recovery point.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kvfleet_crds::{KvBackup, KvBackupStatus, KvCluster, restore::RestoreSource};

use crate::{
    connect::Kubernetes,
    error::{Error, Result},
    operations::{backups, cluster::label},
    output::{age, alternatives},
};

/// Returns the named KvBackup of the cluster's namespace, or the cluster's only one.
pub(super) async fn select(kubernetes: &Kubernetes, cluster: &KvCluster, name: Option<&str>) -> Result<KvBackup> {
    if let Some(name) = name {
        return kubernetes
            .get_or_suggest(&cluster.namespace().unwrap_or_default(), name.trim())
            .await;
    }
    let mut backups = backups::of_cluster(kubernetes, cluster).await?;
    let label = label(cluster);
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

/// Returns the KvBackup's status, if it describes the selected backup.
fn status_of<'a>(backup: &'a KvBackup, from: &RestoreSource) -> Option<&'a KvBackupStatus> {
    let is_selected =
        |status: &&KvBackupStatus| from.writer.is_none() && (from.cluster_id.is_none() || from.cluster_id == status.cluster_id);
    backup.status.as_ref().filter(is_selected)
}

/// Rejects a time before the first recovery point. Only the restore itself finds a gap between points.
pub(super) fn check_time(backup: &KvBackup, from: &RestoreSource, time: Option<Timestamp>) -> Result<()> {
    let status = status_of(backup, from).filter(|status| status.observed_generation == backup.metadata.generation);
    let earlier: String = status
        .into_iter()
        .flat_map(backups::earlier_clusters)
        .map(|line| format!("\n{line}"))
        .collect();
    match (time, status.and_then(|status| status.earliest_point.as_ref())) {
        (Some(time), Some(earliest)) if time < earliest.0 => Err(Error::conflict(format!(
            "--time {time} is before the earliest recovery point of KvBackup {}, {}{earlier}",
            backup.name_any(),
            earliest.0
        ))),
        _ => Ok(()),
    }
}

/// Warns about a `--cluster-id` that may be mistyped. The repository can have more clusters than the status lists.
fn unknown_cluster(backup: &KvBackup, from: &RestoreSource) -> Option<String> {
    let typed = from.cluster_id.as_ref()?;
    let status = backup.status.as_ref()?;
    let earlier = status.earlier_clusters.iter().map(|earlier| &earlier.cluster_id);
    let known: Vec<_> = earlier.chain(&status.cluster_id).cloned().collect();
    let is_unknown = !known.is_empty() && !known.contains(typed);
    is_unknown.then(|| {
        format!(
            "Warning:         the KvBackup lists no such cluster; {}\n",
            alternatives(typed, known)
        )
    })
}

pub(super) fn describe(backup: &KvBackup, from: &RestoreSource, time: Option<Timestamp>, now: Timestamp) -> String {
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
    let earlier: Vec<_> = match &backup.status {
        Some(status) if from.cluster_id.is_none() => backups::earlier_clusters(status).collect(),
        _ => Vec::new(),
    };
    let chosen = [("Cluster id:", &from.cluster_id), ("Writer:", &from.writer)]
        .map(|(label, value)| Some(format!("{label:17}{}\n", value.as_ref()?)));
    let details: String = chosen
        .into_iter()
        .flatten()
        .chain(unknown_cluster(backup, from))
        .chain(earlier.iter().map(|line| format!("Note:            {line}\n")))
        .collect();
    let behind = status_of(backup, from).and_then(|status| status.behind_since.as_ref());
    let behind = behind.filter(|since| time.is_none_or(|time| time > since.0));
    let warning = behind.map(|since| format!("Warning:         the backup is complete only up to {}\n", dated(since.0)));
    format!(
        "Backup:          KvBackup {} of KvCluster {}, in {}\n{details}Recovery point:  {point}\n{}",
        backup.name_any(),
        backup.spec.cluster_ref.name,
        backup.spec.repository,
        warning.unwrap_or_default()
    )
}
