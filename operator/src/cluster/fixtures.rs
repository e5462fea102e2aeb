//! Test fixtures for the KvCluster controller.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::{api::core::v1::PersistentVolumeClaim, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kvfleet_api::admin::{LEVEL_FLOOR, LevelRange, MemberAddress, MemberInfo, MemberReport, MemberState, Role};
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::PodDefaults,
    names::{ANNOTATION_FORMED, LABEL_CLUSTER_ID},
};

use super::{
    observe::{Claim, Member, Observed, PodInfo, pod_state::PodState},
    shard::replicas,
};
use crate::config::Config;

pub(crate) fn config() -> Config {
    Config {
        node_image_repository: "example.org/kvnode".to_owned(),
        node_image_tag: "1.0.0".to_owned(),
        node_image_pull_policy: "IfNotPresent".to_owned(),
        node_image_pull_secrets: Vec::new(),
        node_image_architectures: Vec::new(),
        node_priority_class: None,
        backup_image: Some("example.org/kvbackup:1.0.0".to_owned()),
        namespace: "kvfleet-system".to_owned(),
        service_account: "kvfleet".to_owned(),
        pod_name: "kvfleet-0".to_owned(),
        lease_name: "kvfleet".to_owned(),
        watch_namespaces: Vec::new(),
        health_listen: ([127, 0, 0, 1], 0).into(),
        metrics_listen: ([127, 0, 0, 1], 0).into(),
        tenant_metrics: true,
        lease_duration: std::time::Duration::from_secs(12),
        max_concurrent_reconciles: 64,
        oidc_allowed_hosts: Vec::new(),
    }
}

pub(super) fn cluster(spec: &str) -> KvCluster {
    let text = format!(
        "apiVersion: kvfleet.dev/v1alpha1\nkind: KvCluster\n\
         metadata: {{name: prod, namespace: storage, uid: 7b0c0000-0000-4000-8000-000000000001, generation: 1}}\nspec: {spec}\n"
    );
    serde_yaml::from_str(&text).unwrap()
}

/// A PVC, labelled with the given cluster id, if any.
pub(super) fn claim(name: &str, cluster: Option<&str>, formed: bool) -> Claim {
    let mut metadata = ObjectMeta {
        name: Some(name.to_owned()),
        ..ObjectMeta::default()
    };
    metadata.labels = cluster.map(|id| BTreeMap::from([(LABEL_CLUSTER_ID.to_owned(), id.to_owned())]));
    metadata.annotations = formed.then(|| BTreeMap::from([(ANNOTATION_FORMED.to_owned(), "true".to_owned())]));
    Arc::new(PersistentVolumeClaim {
        metadata,
        ..PersistentVolumeClaim::default()
    })
}

/// A shard with three member slots and no pods.
pub(super) fn observed(spec: &str) -> Observed {
    let members = (0..3).map(|ordinal| Member::empty(format!("prod-s0-{ordinal}")));
    let cluster = cluster(spec);
    Observed {
        size: replicas(&cluster),
        cluster: Arc::new(cluster),
        shard: 0,
        siblings: Vec::new(),
        status: KvClusterStatus::default(),
        claims: Vec::new(),
        infra: Default::default(),
        members: members.collect(),
        has_stateful_set: false,
        stateful_set: None,
        now: k8s_openapi::jiff::Timestamp::now(),
        admin: None,
        fetch_error: None,
        restarting: None,
        stop_required: None,
    }
}

pub(super) fn pod(spec_hash: &str) -> PodInfo {
    PodInfo {
        uid: Some("pod".to_owned()),
        resource_version: Some("1".to_owned()),
        created: None,
        deleting: false,
        force_deleted: false,
        state: PodState::Running,
        never_ready: false,
        filling: false,
        stale_restore_container: false,
        never_ran: false,
        started: None,
        address: None,
        node: None,
        ready: true,
        image: None,
        container_image: None,
        amounts: None,
        defaults: PodDefaults::Standard,
        restart_requested: false,
        labelled_primary: false,
        spec_hash: Some(spec_hash.to_owned()),
        config_maps: Vec::new(),
    }
}

pub(crate) fn report(ordinal: u64, role: Role) -> MemberReport {
    let address = |ordinal: u64| MemberAddress {
        id: ordinal + 1,
        name: format!("prod-s0-{ordinal}"),
        peer: String::new(),
        voter: true,
    };
    MemberReport {
        cluster_id: "7b0c0000-0000-4000-8000-000000000001".to_owned(),
        shard: 0,
        id: ordinal + 1,
        name: format!("prod-s0-{ordinal}"),
        version: "1.0.0".to_owned(),
        format: 1,
        state: MemberState::Member,
        reason: None,
        role: Some(role),
        ready: true,
        fenced: Some(false),
        term: 4,
        leader: Some(address(0)),
        last_log_index: Some(1),
        last_log_term: Some(4),
        trust: None,
        applied_index: Some(1),
        applied_revision: 1,
        members: (0..3)
            .map(|ordinal| MemberInfo {
                id: ordinal + 1,
                name: format!("prod-s0-{ordinal}"),
                peer: String::new(),
                voter: true,
                role: if ordinal == 0 { Role::Primary } else { Role::Follower },
                lag: (role == Role::Primary).then_some(0),
                lag_bytes: (role == Role::Primary).then_some(0),
                caught_up: role == Role::Primary,
                heard_ms: None,
                clock_skew_ms: None,
            })
            .collect(),
        change: None,
        level: Some(LEVEL_FLOOR),
        level_held_by: Vec::new(),
        supported_levels: LevelRange {
            lowest: 1,
            highest: LEVEL_FLOOR,
        },
        storage_used: 25 << 20,
        disk: None,
        tenants: 2,
    }
}
