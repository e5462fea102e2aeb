//! Resolves the source of a restore, and checks that the cluster can take it.

use std::borrow::Cow;

use kube::ResourceExt;
use kvfleet_api::backup::JobConsent;
use kvfleet_crds::{
    KvCluster, KvRestore,
    backup::Repository,
    cluster::{Formation, MovePhase, MoveStatus},
    conditions::{ConditionStatus, ConditionType, Reason, find},
    names::ClusterNames,
    restore::StandbyMode,
};
use serde_json::json;

use super::{
    consent,
    observe::{Claim, Observed},
};
use crate::{
    config::Config,
    error::chain,
    hash,
    kvbackup::workload::{Component, Workload, is_hibernated},
    runtime::apply::controller_of,
};

/// A restore that can start.
#[derive(Debug)]
pub struct Validated<'a> {
    pub workload: Workload<'a>,
    /// The id of the cluster to restore into.
    pub cluster_id: &'a str,
    /// The id of the cluster that was backed up. `None` selects the only one in the repository.
    pub source_id: Option<String>,
    /// The writer of the KvBackup.
    pub preferred_writer: Option<String>,
    /// Set with `acknowledgeDataLoss`. `expires_ms` is 0 if it is no longer valid.
    pub consent: Option<JobConsent>,
    /// Changes with each input that a user can correct without a new KvRestore.
    pub inputs_hash: String,
}

/// The reason why a restore cannot start.
#[derive(Debug, PartialEq, Eq)]
pub struct Blocker {
    pub reason: Reason,
    pub message: String,
}

impl Blocker {
    pub fn waiting(message: impl Into<String>) -> Self {
        Blocker::new(Reason::WAITING, message)
    }

    fn new(reason: Reason, message: impl Into<String>) -> Self {
        let message = message.into();
        Blocker { reason, message }
    }
}

pub fn validate<'a>(observed: &'a Observed, config: &'a Config) -> Result<Validated<'a>, Blocker> {
    let spec = &observed.restore.spec;
    let name = &spec.cluster_ref.name;
    let cluster = observed
        .cluster
        .as_deref()
        .filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
    let cluster = cluster.ok_or_else(|| Blocker::waiting(format!("there is no KvCluster {name} in this namespace: create it")))?;
    let cluster_id = id_of(cluster).ok_or_else(|| Blocker::waiting(format!("the KvCluster {name} is new")))?;
    if spec.acknowledge_data_loss.is_some() && !is_acknowledged(&observed.restore, cluster) {
        return Err(Blocker::new(
            Reason::WRONG_CLUSTER,
            format!(
                "acknowledgeDataLoss is not the id of the KvCluster {name}, so nothing is restored: to replace records in this cluster, \
                 create a KvRestore with acknowledgeDataLoss: {cluster_id}"
            ),
        ));
    }
    if observed.is_awaited() && spec.tenants.iter().flatten().any(|tenant| tenant.into.is_some()) {
        return Err(Blocker::new(
            Reason::INVALID_SPEC,
            format!(
                "tenants[].into needs a placed Tenant, and none is placed before this initial restore completes: create the KvRestore \
                 again without into, or remove initialRestore from the KvCluster {name}"
            ),
        ));
    }
    if spec.standby.is_some() {
        check_standby(observed, cluster, cluster_id)?;
    }
    check_running(cluster)?;
    // A standby follows and promotes each shard separately, so one that is down must not stop the others.
    if spec.standby.is_none() || !observed.restore.has_started_in(cluster) {
        check_serving(cluster)?;
    }
    let (repository, source_id) = source(observed, cluster)?;
    let invalid = |error| Blocker::new(Reason::INVALID_SPEC, chain(&error));
    let workload = Workload {
        component: Component::Restore,
        owner: controller_of(&*observed.restore).map_err(invalid)?,
        cluster,
        repository,
        settings: Cow::Owned(observed.pod_settings()),
        certificate_secret: Some(ClusterNames::new(name).transfer_tls_secret()),
        identity_secret: observed.identity_secret(),
        limit_ranges: &observed.limit_ranges,
        config,
    };
    workload.image().map_err(invalid)?;
    if let Claim::Failed(cause) = &observed.claim {
        return Err(Blocker::waiting(format!(
            "the restore starts once shard 0 has recorded acknowledgeDataLoss: {cause}"
        )));
    }
    let identity = (workload.identity_secret, &observed.identity_version);
    let mut inputs = json!([repository, identity, observed.placed_targets, workload.settings]);
    if spec.standby.is_some() {
        inputs = json!([inputs, observed.repository_versions, cluster.spec.network_policy.enabled]);
    }
    Ok(Validated {
        workload,
        cluster_id,
        source_id,
        preferred_writer: observed.backup.as_ref().and_then(|backup| backup.uid()),
        consent: consent::of_job(observed),
        inputs_hash: hash::short(inputs.to_string().as_bytes()),
    })
}

/// Whether `acknowledgeDataLoss` is the id of this cluster.
pub fn is_acknowledged(restore: &KvRestore, cluster: &KvCluster) -> bool {
    let acknowledged = restore.spec.acknowledge_data_loss.as_deref();
    acknowledged.is_some_and(|id| Some(normalized(id).as_str()) == id_of(cluster))
}

fn id_of(cluster: &KvCluster) -> Option<&str> {
    cluster.status.as_ref()?.cluster_id.as_deref()
}

fn normalized(id: &str) -> String {
    id.trim().to_ascii_lowercase()
}

/// Whether the restore was created as a promotion, and the cluster that names it as its initial restore no longer waits for it.
pub fn is_repeated_promotion(observed: &Observed) -> bool {
    let restore = &observed.restore;
    let has_finished = |cluster: &KvCluster| {
        let is_named = cluster.spec.initial_restore == restore.metadata.name;
        let is_other = id_of(cluster).is_some_and(|id| restore.spec.from.cluster_id.as_deref().map(normalized).as_deref() != Some(id));
        is_named && is_other && cluster.awaited_restore().is_none() && !restore.has_started_in(cluster)
    };
    restore.spec.standby > Some(StandbyMode::Follow)
        && restore.metadata.generation == Some(1)
        && observed.cluster.as_deref().is_some_and(has_finished)
}

fn check_standby(observed: &Observed, cluster: &KvCluster, cluster_id: &str) -> Result<(), Blocker> {
    let name = cluster.name_any();
    let own = observed.restore.name_any();
    let message = if observed.restore.spec.from.cluster_id.as_deref().map(normalized).as_deref() == Some(cluster_id) {
        format!("from.clusterId is the id of the KvCluster {name} itself: create the KvRestore again with status.clusterId of the primary")
    } else if observed.is_standby() {
        return Ok(());
    } else if let Some(other) = observed.awaited_restore() {
        format!("a standby must be the initial restore: change initialRestore of the KvCluster {name} from {other} to {own}")
    } else {
        format!(
            "a standby needs a new KvCluster that is created with initialRestore: {own}. The KvCluster {name} has started without it, \
             or is already promoted: use a new one, or delete this KvRestore"
        )
    };
    Err(Blocker::new(Reason::INVALID_SPEC, message))
}

fn check_running(cluster: &KvCluster) -> Result<(), Blocker> {
    let name = cluster.name_any();
    if cluster.spec.maintenance.paused {
        return Err(Blocker::waiting(format!("maintenance.paused of the KvCluster {name} is true")));
    }
    if is_hibernated(cluster) {
        return Err(Blocker::waiting(format!(
            "the KvCluster {name} is hibernated: the restore continues when it wakes"
        )));
    }
    Ok(())
}

/// Requires every shard, because any of them may hold a target tenant.
fn check_serving(cluster: &KvCluster) -> Result<(), Blocker> {
    let name = cluster.name_any();
    let status = cluster.status.clone().unwrap_or_default();
    let is_available = find(&status.conditions, ConditionType::AVAILABLE).is_some_and(|own| own.status == ConditionStatus::True.as_str());
    let formed = status
        .shards
        .iter()
        .filter(|shard| shard.formation == Formation::Formed && shard.level.is_some());
    if !is_available || formed.count() < usize::try_from(cluster.spec.shards).unwrap_or(1) {
        return Err(Blocker::waiting(format!(
            "not all shards of the KvCluster {name} are available: see its conditions"
        )));
    }
    if status.moves.iter().any(delays_restore) {
        return Err(Blocker::waiting(format!(
            "tenants of the KvCluster {name} are moving: the restore starts when these moves are cancelled or committed"
        )));
    }
    Ok(())
}

/// A move whose tenant has left cannot be cancelled, and may stay blocked. The members refuse to restore only that tenant meanwhile.
fn delays_restore(entry: &MoveStatus) -> bool {
    match entry.phase {
        MovePhase::Pending | MovePhase::Copying | MovePhase::Cancelling => entry.is_active(),
        MovePhase::Switching => entry.reason.is_none(),
        MovePhase::Finishing => false,
    }
}

/// Returns the repository, and the id of the cluster to read from it.
fn source<'a>(observed: &'a Observed, target: &KvCluster) -> Result<(&'a Repository, Option<String>), Blocker> {
    let from = &observed.restore.spec.from;
    let chosen = from.cluster_id.as_deref().map(normalized);
    if let Some(repository) = &from.repository {
        return Ok((repository, chosen));
    }
    let name = from.backup_ref.as_deref().unwrap_or_default();
    let no_backup = |message| Blocker::new(Reason::NO_BACKUP, message);
    let Some(backup) = &observed.backup else {
        return Err(no_backup(format!(
            "there is no KvBackup {name} in this namespace: create it, or create a KvRestore with from.repository"
        )));
    };
    // The KvBackup of an initial restore names the new cluster, whose own backups lack the data, even if the field was set too late.
    if chosen.is_some() || target.spec.initial_restore == observed.restore.metadata.name {
        return Ok((&backup.spec.repository, chosen));
    }
    let recorded = backup.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    match observed.backup_cluster.as_deref().and_then(id_of).or(recorded) {
        Some(id) => Ok((&backup.spec.repository, Some(id.to_owned()))),
        None => Err(no_backup(format!(
            "the cluster of the KvBackup {name} is unknown: create a KvRestore with from.clusterId"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        kvbackup::fixtures::{BUCKET, backup},
        restore::fixtures::{FROM_BACKUP, ID, OTHER_ID, await_restore, config, observed},
    };

    fn blocker(observed: &Observed) -> Option<Reason> {
        validate(observed, &config()).err().map(|blocker| blocker.reason)
    }

    #[test]
    fn acknowledgement_must_be_the_id_of_the_target() {
        let with = |id: &str| blocker(&observed(&format!("{FROM_BACKUP}, acknowledgeDataLoss: '{id}'")));
        assert_eq!(with(OTHER_ID), Some(Reason::WRONG_CLUSTER));
        assert_eq!((with(ID), with(&format!(" {} ", ID.to_uppercase()))), (None, None));
    }

    #[test]
    fn restore_needs_every_shard() {
        for (change, expected) in [
            ((|cluster| cluster.spec.shards = 2) as fn(&mut KvCluster), Reason::WAITING),
            (
                |cluster| cluster.status.as_mut().unwrap().moves.push(MoveStatus::default()),
                Reason::WAITING,
            ),
            (|cluster| cluster.spec.maintenance.paused = true, Reason::WAITING),
            (|cluster| cluster.status.as_mut().unwrap().conditions.clear(), Reason::WAITING),
        ] {
            let mut observed = observed(FROM_BACKUP);
            change(Arc::make_mut(observed.cluster.as_mut().unwrap()));
            assert_eq!(blocker(&observed), Some(expected));
        }
    }

    #[test]
    fn restore_waits_only_for_blocked_moves_that_it_can_cancel() {
        for phase in [MovePhase::Pending, MovePhase::Copying, MovePhase::Switching, MovePhase::Finishing] {
            let entry = MoveStatus {
                phase,
                reason: Some("JobUnavailable".to_owned()),
                ..MoveStatus::default()
            };
            assert_eq!(delays_restore(&entry), phase == MovePhase::Copying);
        }
    }

    #[test]
    fn backup_ref_selects_its_cluster_except_in_an_initial_restore() {
        let source_id = |observed: &Observed| validate(observed, &config()).unwrap().source_id;
        let chosen = observed(&format!("from: {{backupRef: daily, clusterId: {OTHER_ID}}}"));
        assert_eq!(source_id(&chosen).as_deref(), Some(OTHER_ID));
        let mut observed = observed(FROM_BACKUP);
        assert_eq!(source_id(&observed).as_deref(), Some(ID));
        Arc::make_mut(observed.cluster.as_mut().unwrap()).spec.initial_restore = Some("undo".to_owned());
        assert_eq!(source_id(&observed), None, "the field was added to a running cluster");
        await_restore(&mut observed, "undo");
        assert_eq!(source_id(&observed), None);
        observed.backup = None;
        assert_eq!(blocker(&observed), Some(Reason::NO_BACKUP));
    }

    #[test]
    fn awaited_restore_may_not_use_into() {
        let mut observed = observed(&format!("{FROM_BACKUP}, tenants: [{{name: a}}, {{name: b, into: c}}]"));
        assert_eq!(blocker(&observed), None);
        await_restore(&mut observed, "undo");
        assert_eq!(blocker(&observed), Some(Reason::INVALID_SPEC));
    }

    #[test]
    fn unset_pod_fields_come_from_the_backup() {
        let config = config();
        let pod = "image: 'example.org/kvbackup:2', serviceAccountName: s3, nodeSelector: {pool: a}, tolerations: [{operator: Exists}], \
                   labels: {team: a}, annotations: {note: a}, egress: [{}]";
        let own = "serviceAccountName: own, labels: {other: b}, egress: []";
        let merged = "image: 'example.org/kvbackup:2', nodeSelector: {pool: a}, tolerations: [{operator: Exists}], annotations: {note: a}";
        for (own, expected) in [("", pod.to_owned()), (own, format!("{merged}, {own}"))] {
            let mut observed = observed(&format!("{FROM_BACKUP}, pod: {{{own}}}"));
            let hash = validate(&observed, &config).unwrap().inputs_hash;
            let spec = format!("{BUCKET}, pod: {{{pod}, resources: {{limits: {{memory: 64Mi}}}}}}");
            observed.backup = Some(Arc::new(backup(&spec)));
            let validated = validate(&observed, &config).unwrap();
            assert_eq!(
                *validated.workload.settings,
                backup(&format!("{BUCKET}, pod: {{{expected}}}")).spec.pod
            );
            assert_ne!(validated.inputs_hash, hash);
        }
    }
}
