//! Step 3: the objects of a cluster.
//!
//! In: a [`Validated`]. Out: [`Objects`], typed and complete, without a question to anyone. Absent: Secrets, which are made once and kept
//! ([`super::apply::secrets`]), and the RoleBinding, which belongs to the namespace.

mod config_map;
mod disruption_budget;
pub mod inherited;
mod metadata;
mod network_policy;
mod otlp;
mod paths;
mod placement;
mod pod;
pub mod pod_monitor;
mod security;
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

/// Everything that is applied for a cluster.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Objects {
    /// None where the spec names another.
    pub service_account: Option<ServiceAccount>,
    pub config_map: ConfigMap,
    /// Through which members find each other.
    pub peers_service: Service,
    /// Which clients use.
    pub client_service: Service,
    /// Which follows the primary.
    pub primary_service: Service,
    /// Who may reach which port. None where it is switched off.
    pub network_policy: Option<NetworkPolicy>,
    /// One member at a time.
    pub disruption_budget: PodDisruptionBudget,
    pub stateful_set: StatefulSet,
    /// What a pod made now is annotated with.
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
#[path = "objects/tests.rs"]
mod tests;

#[cfg(test)]
mod platform_tests;
