//! Builds a shard's PodDisruptionBudget: one member may be unavailable at a time, and only while the others are healthy.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};

use super::metadata::{matching, metadata};
use crate::cluster::validate::Validated;

pub(super) fn build(validated: &Validated) -> PodDisruptionBudget {
    let names = &validated.names;
    // An only member that is down has no quorum to protect, and must not block a node drain.
    let unhealthy = if validated.members == 1 { "AlwaysAllow" } else { "IfHealthyBudget" };
    PodDisruptionBudget {
        metadata: metadata(
            validated,
            names.disruption_budget(validated.shard),
            names.shard_labels(validated.shard),
        ),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(1)),
            selector: Some(matching(names.shard_selector(validated.shard))),
            unhealthy_pod_eviction_policy: Some(unhealthy.to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    }
}
