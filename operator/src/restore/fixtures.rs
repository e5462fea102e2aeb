//! Test fixtures for the KvRestore controller.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kvfleet_crds::cluster::InitialRestoreStatus;

use super::{
    observe::{Claim, Observed},
    plan::{Step, plan},
    validate::validate,
};
pub(super) use crate::cluster::fixtures::config;
use crate::kvbackup::fixtures::{BUCKET, backup, cluster};

pub const ID: &str = "7b0c0000-0000-4000-8000-000000000001";
pub const OTHER_ID: &str = "7b0c0000-0000-4000-8000-000000000002";
pub const FROM_BACKUP: &str = "from: {backupRef: daily}";

/// The new KvRestore `undo` of an available cluster that has a KvBackup. `spec` holds the fields other than `clusterRef`.
pub fn observed(spec: &str) -> Observed {
    let mut cluster = cluster("");
    let status = cluster.status.as_mut().unwrap();
    status.shards[0].level = Some(kvfleet_api::admin::LEVEL_FLOOR);
    let available = "[{type: Available, status: 'True', reason: R, message: m, lastTransitionTime: '2026-01-01T00:00:00Z'}]";
    status.conditions = serde_yaml::from_str(available).unwrap();
    let restore =
        format!("metadata: {{name: undo, namespace: storage, uid: u1, generation: 1}}\nspec: {{clusterRef: {{name: prod}}, {spec}}}");
    let cluster = Some(Arc::new(cluster));
    Observed {
        restore: Arc::new(serde_yaml::from_str(&restore).unwrap()),
        claim: Claim::Unneeded,
        backup_cluster: cluster.clone(),
        cluster,
        backup: Some(Arc::new(backup(BUCKET))),
        identity_version: None,
        repository_versions: Vec::new(),
        ca_warning: None,
        placed_targets: Vec::new(),
        restores: Vec::new(),
        job: None,
        has_orphans: false,
        pods: Vec::new(),
        agent_node: None,
        limit_ranges: Vec::new(),
        now: Timestamp::from_second(1_800_000_000).unwrap(),
    }
}

/// Makes the cluster wait for the initial restore `name`.
pub fn await_restore(observed: &mut Observed, name: &str) {
    let cluster = Arc::make_mut(observed.cluster.as_mut().unwrap());
    cluster.spec.initial_restore = Some(name.to_owned());
    cluster.status.as_mut().unwrap().initial_restore = Some(InitialRestoreStatus {
        name: name.to_owned(),
        message: String::new(),
    });
}

/// Describes the next step.
pub fn next(observed: &Observed) -> String {
    match plan(observed, validate(observed, &config())) {
        Step::Wait(blocker) => blocker.message,
        Step::Start(_) => "start".to_owned(),
        Step::Follow(..) => "follow".to_owned(),
        Step::Replace(_) => "replace".to_owned(),
        Step::Record(..) => "record".to_owned(),
        Step::AlreadyPromoted => "already promoted".to_owned(),
        Step::Hold(delay) => format!("hold {delay:?}"),
    }
}
