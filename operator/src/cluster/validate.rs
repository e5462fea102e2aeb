//! Step 2: from a KvCluster as it was stored to what the following steps work with.
//!
//! In: what was fetched, and the operator's configuration. Out: a [`Validated`] with every default resolved and every text parsed.
//! Absent: a client.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::OwnerReference, jiff::Timestamp};
use kube::ResourceExt;
use kvfleet_api::admin::Settings;
use kvfleet_crds::{
    KvCluster, KvClusterSpec,
    cluster::{FromNamespaces, WhenDeleted},
    names::ClusterNames,
    variant_name,
};
use kvfleet_units::{duration, quantity};

use super::observe::{Observed, claims::cluster_id, pods::running_image, sizing::size, volumes::Volumes};
use super::{
    notation::keep_in_use,
    stop_all::{self, HeldBack},
    window::Window,
};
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
    /// The reference that makes it the controller of its objects.
    pub owner: OwnerReference,
    pub cluster_id: String,
    /// How many pods: as many as there are to be, and those that still belong to the group.
    pub members: u32,
    /// The whole reference of the members' image.
    pub image: String,
    /// When a node fetches it.
    pub image_pull_policy: String,
    /// Those that the operator gives to all members.
    pub operator_pull_secrets: Vec<String>,
    /// The repository of the operator's node image.
    pub operator_repository: String,
    /// What the images there are built for; empty: all.
    pub architectures: Vec<String>,
    /// A new member's volume, bytes: at least `storage.size`.
    pub storage_bytes: u64,
    /// Whether the volumes go with the KvCluster.
    pub when_deleted: WhenDeleted,
    /// What travels through the log.
    pub settings: Settings,
    /// The namespace of the operator, whose pods may reach the admin port.
    pub operator_namespace: String,
    /// The rest. Quantities and durations keep the spelling of the running pods while their values are equal.
    pub spec: KvClusterSpec,
    /// The parts of the stored spec that members of 0.1.0 cannot run, and that are left out above.
    pub held_back: HeldBack,
}

impl Validated {
    /// # Errors
    /// That of [`stop_all::check`].
    pub fn check_held_back(&self, observed: &Observed) -> Result<(), Error> {
        stop_all::check(observed, &self.held_back, &self.image)
    }
}

/// Resolves and checks.
///
/// # Errors
/// [`Error::InvalidSpec`]; [`Error::Halted`] with `ForeignVolumes`.
pub fn validate(observed: &Observed, config: &Config) -> Result<Validated, Error> {
    let cluster = observed.cluster.as_ref();
    let spec = &cluster.spec;
    u32::try_from(spec.replicas).map_err(|_| Error::InvalidSpec {
        field: "replicas",
        problem: format!("{} is negative: give 1, 3, 5 or 7", spec.replicas),
    })?;
    let generation = cluster.metadata.generation.unwrap_or_default();
    let limits = &spec.limits;
    let mut settings = Settings {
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
    // Parsed for the check alone: the members read the text.
    milliseconds("replication.heartbeatInterval", spec.replication.heartbeat_interval.as_str())?;
    milliseconds("replication.electionTimeout", spec.replication.election_timeout.as_str())?;
    let (mut image, image_pull_policy) = image(observed, config);
    let held_image = stop_all::kept_image(observed, &image).map(|kept| std::mem::replace(&mut image, kept));
    let mut running_spec = keep_in_use(observed, &image);
    let held_back = HeldBack {
        image: held_image,
        fields: stop_all::restrict(observed, &image, &mut running_spec, &mut settings),
    };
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
        storage_bytes: bytes("storage.size", spec.storage.size.as_str())?.max(Volumes::of(observed).size_for_new()),
        when_deleted: spec.storage.retention.when_deleted,
        settings,
        operator_namespace: config.namespace.clone(),
        spec: running_spec,
        held_back,
    })
}

/// A cluster that names no tag keeps the image that runs, if it is of the wanted repository: a newer operator restarts no member, and a tag
/// that never came up is forgotten with the field that named it.
fn image(observed: &Observed, config: &Config) -> (String, String) {
    let requested = &observed.cluster.spec.image;
    let policy = requested
        .pull_policy
        .as_ref()
        .map_or_else(|| config.node_image_pull_policy.clone(), variant_name);
    let running = running_image(observed).or_else(|| super::observe::restored::image(observed));
    let kept = running.filter(|image| {
        !requested.has_version()
            && requested
                .repository
                .as_ref()
                .is_none_or(|repository| split_image(image).0 == repository)
    });
    (kept.unwrap_or_else(|| default_image(&observed.cluster, config)), policy)
}

/// The image of a new cluster like this one: what it names, and for the rest what this operator comes with.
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

/// Apart from [`validate`], because the members are kept running and repaired in spite of it.
///
/// # Errors
/// [`Error::InvalidSpec`]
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

/// Apart from [`validate`], because a window that cannot be read or never opens counts as closed, which holds only restarts.
///
/// # Errors
/// [`Error::InvalidSpec`]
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
