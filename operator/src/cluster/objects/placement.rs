//! Scheduling constraints: spreads a shard's members across nodes, and restricts them to platforms that their image supports.

use k8s_openapi::api::core::v1::{
    Affinity, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, PodAntiAffinity, TopologySpreadConstraint,
    WeightedPodAffinityTerm,
};
use kvfleet_crds::{KvClusterSpec, cluster::Spread, names::Labels};

use super::metadata::matching;
use crate::{cluster::validate::Validated, config::split_image};

pub const LABEL_ARCHITECTURE: &str = "kubernetes.io/arch";

pub fn on_linux(selector: &Labels) -> Labels {
    let mut selector = selector.clone();
    selector.entry("kubernetes.io/os".to_owned()).or_insert_with(|| "linux".to_owned());
    selector
}

/// Omits the rules about other pods, which could keep a kvbackup pod off every node that has a member.
pub(super) fn node_affinity(spec: &KvClusterSpec) -> Option<Affinity> {
    Some(Affinity {
        node_affinity: Some(spec.affinity.as_ref()?.node_affinity.clone()?),
        ..Affinity::default()
    })
}

pub(super) fn affinity(validated: &Validated) -> Affinity {
    let mut affinity = validated.spec.affinity.clone().unwrap_or_default();
    let same_host = PodAffinityTerm {
        label_selector: Some(matching(validated.names.shard_selector(validated.shard))),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    match validated.spec.spread {
        Spread::Preferred => {
            let term = WeightedPodAffinityTerm {
                weight: 100,
                pod_affinity_term: same_host,
            };
            affinity.pod_anti_affinity.get_or_insert(PodAntiAffinity {
                preferred_during_scheduling_ignored_during_execution: Some(vec![term]),
                ..PodAntiAffinity::default()
            });
        }
        Spread::Required => {
            let anti_affinity = affinity.pod_anti_affinity.get_or_insert_default();
            let terms = anti_affinity
                .required_during_scheduling_ignored_during_execution
                .get_or_insert_default();
            terms.push(same_host);
        }
    }
    let is_limited = !validated.architectures.is_empty() && split_image(&validated.image).0 == validated.operator_repository;
    if is_limited && !validated.spec.node_selector.contains_key(LABEL_ARCHITECTURE) {
        require_architecture(&mut affinity, &validated.architectures);
    }
    affinity
}

/// Adds the requirement to every term, because a node needs to match only one of them.
pub fn require_architecture(affinity: &mut Affinity, architectures: &[String]) {
    let nodes = affinity.node_affinity.get_or_insert_default();
    let required = nodes.required_during_scheduling_ignored_during_execution.get_or_insert_default();
    if required.node_selector_terms.is_empty() {
        required.node_selector_terms.push(NodeSelectorTerm::default());
    }
    for term in &mut required.node_selector_terms {
        term.match_expressions.get_or_insert_default().push(NodeSelectorRequirement {
            key: LABEL_ARCHITECTURE.to_owned(),
            operator: "In".to_owned(),
            values: Some(architectures.to_vec()),
        });
    }
}

/// The default zone spread is only a preference. If it were required, nodes without a zone would get no member, and a member could not be
/// replaced in another zone while its own is down.
pub(super) fn constraints(validated: &Validated) -> Vec<TopologySpreadConstraint> {
    if !validated.spec.topology_spread_constraints.is_empty() {
        return validated.spec.topology_spread_constraints.clone();
    }
    vec![TopologySpreadConstraint {
        label_selector: Some(matching(validated.names.shard_selector(validated.shard))),
        max_skew: 1,
        topology_key: "topology.kubernetes.io/zone".to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        ..TopologySpreadConstraint::default()
    }]
}
