//! Parses the spec of a KvBackup, and decides whether its cluster can be backed up. Does no I/O.

use std::{borrow::Cow, time::Duration};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kvfleet_crds::{KvBackup, KvCluster};
use kvfleet_units::UnitError;

use crate::{
    config::Config,
    error::Error,
    kvbackup::workload::{Component, Workload},
    runtime::apply::controller_of,
};

pub struct Validated<'a> {
    pub backup: &'a KvBackup,
    pub owner: OwnerReference,
    pub max_lag: Duration,
    /// Zero disables drills.
    pub drill_interval: Duration,
}

pub fn validate(backup: &KvBackup) -> Result<Validated<'_>, Error> {
    let spec = &backup.spec;
    let invalid = |field| {
        move |error: UnitError| Error::InvalidSpec {
            field,
            problem: error.to_string(),
        }
    };
    // Parsed only for validation: the agent gets the original strings.
    spec.interval.get().map_err(invalid("interval"))?;
    spec.full_every.get().map_err(invalid("fullEvery"))?;
    spec.retention.get().map_err(invalid("retention"))?;
    spec.bytes_per_second.bytes().map_err(invalid("bytesPerSecond"))?;
    Ok(Validated {
        backup,
        owner: controller_of(backup)?,
        max_lag: spec.max_lag.get().map_err(invalid("maxLag"))?,
        drill_interval: spec.drill.every.get().map_err(invalid("drill.every"))?,
    })
}

/// Returns the cluster, or the reason why no agent may run for it.
pub fn usable_cluster<'a>(backup: &KvBackup, cluster: Option<&'a KvCluster>) -> Result<&'a KvCluster, String> {
    let name = &backup.spec.cluster_ref.name;
    let cluster =
        cluster.ok_or_else(|| format!("the KvCluster {name} does not exist in this namespace, or the operator cannot read it"))?;
    if let Some(restore) = cluster.awaited_restore() {
        return Err(format!(
            "the KvCluster {name} waits for its initialRestore: see the KvRestore {restore}"
        ));
    }
    match cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref()) {
        Some(_) => Ok(cluster),
        None => Err(format!("the KvCluster {name} has no id yet: see its conditions")),
    }
}

impl<'a> Validated<'a> {
    /// Describes pods that have neither a certificate nor an identity.
    pub fn workload(&self, component: Component, cluster: &'a KvCluster, config: &'a Config) -> Workload<'a> {
        Workload {
            component,
            owner: self.owner.clone(),
            cluster,
            repository: &self.backup.spec.repository,
            settings: Cow::Borrowed(&self.backup.spec.pod),
            certificate_secret: None,
            identity_secret: None,
            limit_ranges: &[],
            config,
        }
    }
}
