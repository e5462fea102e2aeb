//! Computes the MajorityOnOneNode condition, which does not affect Ready.

use kvfleet_crds::conditions::{ConditionType, Observation, Reason};

use crate::cluster::observe::Observed;

pub fn observation(observed: &Observed) -> Option<Observation> {
    let shared = observed.infra.shared_node.as_ref()?;
    let message = format!(
        "{} run on the node {}, so its failure loses the quorum: provide a node for each member, and set spec.spread to Required",
        shared.pods.join(", "),
        shared.node
    );
    Some(Observation::new(
        ConditionType::MAJORITY_ON_ONE_NODE,
        true,
        Reason::NODE_SHARED,
        message,
    ))
}
