//! Step 3: builds a shard's Kubernetes [`Objects`] from a [`Validated`] cluster, without I/O.
//!
//! The Secrets, which are generated once and then kept, and the namespace's RoleBinding are managed by [`super::pki`].

mod config_map;
mod disruption_budget;
pub mod inherited;
pub mod metadata;
pub mod network_policy;
mod otlp;
pub mod placement;
pub mod pod;
pub mod pod_monitor;
pub mod security;
mod service_account;
mod services;
mod stateful_set;
pub mod template;

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, Service, ServiceAccount},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};

use super::{spec_hash::spec_hash, validate::Validated};

/// The objects that are applied for a shard.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Objects {
    /// `None` if the spec names an existing ServiceAccount.
    pub service_account: Option<ServiceAccount>,
    pub config_map: ConfigMap,
    /// Headless Service for peer discovery.
    pub peers_service: Service,
    pub client_service: Service,
    /// Selects only the primary.
    pub primary_service: Service,
    /// `None` if it is disabled.
    pub network_policy: Option<NetworkPolicy>,
    pub disruption_budget: PodDisruptionBudget,
    pub stateful_set: StatefulSet,
    /// The hash that new pods are annotated with.
    pub spec_hash: String,
}

pub fn build(validated: &Validated) -> Objects {
    let config_map = config_map::build(validated);
    let config_name = config_map.metadata.name.clone().unwrap_or_default();
    let template = pod::build(validated, &config_name);
    Objects {
        service_account: service_account::build(validated),
        peers_service: services::peers(validated),
        client_service: services::client(validated),
        primary_service: services::primary(validated),
        network_policy: network_policy::build(validated),
        disruption_budget: disruption_budget::build(validated),
        stateful_set: stateful_set::build(validated, template),
        spec_hash: spec_hash(&validated.spec, &validated.image),
        config_map,
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod platform_tests;
