//! Step 2: converts a stored KvCluster into a [`Validated`] one, with all defaults resolved and all values parsed. Does no I/O.

use std::time::Duration;

use k8s_openapi::{api::core::v1::LimitRangeItem, apimachinery::pkg::apis::meta::v1::OwnerReference, jiff::Timestamp};
use kube::ResourceExt;
use kvfleet_api::admin::Settings;
use kvfleet_crds::{
    KvCluster, KvClusterSpec,
    cluster::{FromNamespaces, PodDefaults, TlsMode, WhenDeleted},
    names::ClusterNames,
    variant_name,
};
use kvfleet_units::{duration, quantity};

use super::observe::{Observed, claims::cluster_id, pod_defaults, pods::running_image, sizing::size, volumes::Volumes};
use super::{notation::keep_in_use, window::Window};
use crate::{
    config::{Config, split_image},
    error::Error,
    runtime::apply::controller_of,
};

/// A KvCluster that can be built.
#[derive(Clone, Debug)]
pub struct Validated {
    pub namespace: String,
    pub names: ClusterNames,
    /// The shard whose objects are built.
    pub shard: u32,
    /// The controller reference to the KvCluster, for its objects.
    pub owner: OwnerReference,
    pub cluster_id: String,
    /// The number of pods: the desired members, and those that still belong to the group.
    pub members: u32,
    /// The full reference of the members' image.
    pub image: String,
    pub image_pull_policy: String,
    /// The pull secrets that the operator adds to all members.
    pub operator_pull_secrets: Vec<String>,
    /// The repository of the operator's node image.
    pub operator_repository: String,
    /// The architectures that the images in `operator_repository` support. Empty means all.
    pub architectures: Vec<String>,
    pub pod_defaults: PodDefaults,
    /// The members' PriorityClass, unless the spec names one.
    pub default_priority_class: Option<String>,
    /// The LimitRanges that the default resources must fit.
    pub limit_ranges: Vec<LimitRangeItem>,
    /// The size of a new member's volume, at least `storage.size`.
    pub storage_bytes: u64,
    /// Whether the volumes are deleted with the KvCluster.
    pub when_deleted: WhenDeleted,
    /// Whether the volumes record a wait for `spec.initialRestore`. Only those of shard 0 do.
    pub awaits_restore: bool,
    /// The settings that are replicated through the Raft log.
    pub settings: Settings,
    /// The protocols that clients may use on the data port. `Optional` while the mode is changing.
    pub data_protocols: TlsMode,
    /// The namespace of the operator, whose pods may reach the admin port.
    pub operator_namespace: String,
    /// The remaining fields. Quantities and durations keep the notation of the running pods while their values are equal.
    pub spec: KvClusterSpec,
}

/// Resolves the defaults and validates the spec.
///
/// # Errors
/// [`Error::InvalidSpec`], or [`Error::Halted`] with `ForeignVolumes`.
pub fn validate(observed: &Observed, config: &Config) -> Result<Validated, Error> {
    let cluster = observed.cluster.as_ref();
    let spec = &cluster.spec;
    u32::try_from(spec.replicas).map_err(|_| Error::InvalidSpec {
        field: "replicas",
        problem: format!("{} is negative: give 1, 3, 5 or 7", spec.replicas),
    })?;
    let generation = cluster.metadata.generation.unwrap_or_default();
    let limits = &spec.limits;
    let settings = Settings {
        generation: u64::try_from(generation).unwrap_or_default(),
        log_level: variant_name(&spec.logging.level),
        sweep_interval_ms: milliseconds("expiry.sweepInterval", spec.expiry.sweep_interval.as_str())?,
        scan_items: limits.scan_items,
        scan_bytes: bytes("limits.scanBytes", limits.scan_bytes.as_str())?,
        request_timeout_ms: milliseconds("limits.requestTimeout", limits.request_timeout.as_str())?,
        max_request_timeout_ms: milliseconds("limits.maxRequestTimeout", limits.max_request_timeout.as_str())?,
        hold_level: spec.maintenance.hold_level,
        idempotency_retention_ms: milliseconds("expiry.idempotencyRetention", spec.expiry.idempotency_retention.as_str())?,
        tombstone_retention_ms: milliseconds("expiry.tombstoneRetention", spec.expiry.tombstone_retention.as_str())?,
        history_retention_ms: milliseconds("expiry.historyRetention", spec.expiry.history_retention.as_str())?,
        long_poll_ms: milliseconds("limits.longPoll", spec.limits.long_poll.as_str())?,
    };
    // Parsed only for validation: the members get the original strings.
    milliseconds("replication.heartbeatInterval", spec.replication.heartbeat_interval.as_str())?;
    milliseconds("replication.electionTimeout", spec.replication.election_timeout.as_str())?;
    milliseconds("tls.caOverlap", spec.tls.ca_overlap.as_str())?;
    if let Some(size) = &spec.redis.page_above {
        bytes("redis.pageAbove", size.as_str())?;
    }
    let desired_mode = spec.tls.mode.or(observed.advertised_tls_mode());
    let data_protocols = match (desired_mode, observed.status.tls.as_ref().map(|tls| tls.mode)) {
        (Some(TlsMode::Off), None) => TlsMode::Off,
        (Some(TlsMode::Required), Some(TlsMode::Required)) => TlsMode::Required,
        _ => TlsMode::Optional,
    };
    let (image, image_pull_policy) = image(observed, config);
    let running_spec = keep_in_use(observed, &image);
    let pod_defaults = pod_defaults::of(observed);
    Ok(Validated {
        namespace: cluster.namespace().unwrap_or_default(),
        names: observed.names(),
        shard: observed.shard,
        owner: controller_of(cluster)?,
        cluster_id: cluster_id(observed)?,
        members: size(observed),
        image,
        image_pull_policy,
        operator_pull_secrets: config.node_image_pull_secrets.clone(),
        operator_repository: config.node_image_repository.clone(),
        architectures: config.node_image_architectures.clone(),
        pod_defaults,
        default_priority_class: config.node_priority_class.clone().filter(|_| pod_defaults == PodDefaults::Standard),
        limit_ranges: observed.infra.limit_ranges.clone(),
        storage_bytes: bytes("storage.size", spec.storage.size.as_str())?.max(Volumes::of(observed).size_for_new()),
        when_deleted: spec.storage.retention.when_deleted,
        awaits_restore: observed.shard == 0 && observed.status.initial_restore.is_some(),
        settings,
        data_protocols,
        operator_namespace: config.namespace.clone(),
        spec: running_spec,
    })
}

/// Returns the image and the pull policy. A spec without a tag or digest keeps the running image, if the repository matches. So an operator
/// upgrade restarts no member, and removing a tag that never started returns to the running image.
fn image(observed: &Observed, config: &Config) -> (String, String) {
    let requested = &observed.cluster.spec.image;
    let policy = requested
        .pull_policy
        .as_ref()
        .map_or_else(|| config.node_image_pull_policy.clone(), variant_name);
    let running = running_image(observed).or_else(|| super::observe::pods::restored_image(observed));
    let kept = running.filter(|image| {
        !requested.has_version()
            && requested
                .repository
                .as_ref()
                .is_none_or(|repository| split_image(image).0 == repository)
    });
    (kept.unwrap_or_else(|| default_image(&observed.cluster, config)), policy)
}

/// Returns the image that a new cluster with this spec would get. The operator's defaults fill in the unset parts.
pub fn default_image(cluster: &KvCluster, config: &Config) -> String {
    let requested = &cluster.spec.image;
    let repository = requested.repository.as_ref().unwrap_or(&config.node_image_repository);
    match (&requested.tag, &requested.digest) {
        (Some(tag), Some(digest)) => format!("{repository}:{tag}@{digest}"),
        (None, Some(digest)) => format!("{repository}@{digest}"),
        (Some(tag), None) => format!("{repository}:{tag}"),
        (None, None) => format!("{repository}:{}", config.node_image_tag),
    }
}

/// Separate from [`validate`], because members are kept running and repaired despite this error.
pub fn check_tenancy(spec: &KvClusterSpec, config: &Config) -> Result<(), Error> {
    if spec.tenancy.allowed_namespaces.from == FromNamespaces::Selector && !config.watch_namespaces.is_empty() {
        return Err(Error::InvalidSpec {
            field: "tenancy.allowedNamespaces.from",
            problem: "Selector needs the labels of namespaces, which an operator with watchNamespaces may not read: use Same or All"
                .to_owned(),
        });
    }
    Ok(())
}

/// Separate from [`validate`], because a window that is invalid or never opens counts as closed, which blocks only restarts.
pub fn check_window(spec: &KvClusterSpec, now: Timestamp) -> Result<(), Error> {
    let Some(window) = &spec.maintenance.window else { return Ok(()) };
    Window::parse(window)?
        .next_opening(now)
        .map(drop)
        .ok_or_else(|| Error::InvalidSpec {
            field: "maintenance.window.schedule",
            problem: format!(
                "{} never opens, so no rollout can start: choose a date and a time that exist in its time zone",
                window.schedule
            ),
        })
}

fn milliseconds(field: &'static str, text: &str) -> Result<u64, Error> {
    let parsed: Result<Duration, _> = duration::parse(text);
    let parsed = parsed.map_err(|error| Error::InvalidSpec {
        field,
        problem: error.to_string(),
    })?;
    Ok(u64::try_from(parsed.as_millis()).unwrap_or(u64::MAX))
}

fn bytes(field: &'static str, text: &str) -> Result<u64, Error> {
    quantity::parse(text).map_err(|error| Error::InvalidSpec {
        field,
        problem: error.to_string(),
    })
}
