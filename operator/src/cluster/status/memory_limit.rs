//! Computes the MemoryLimitLow condition, which does not affect Ready.

use kvfleet_crds::conditions::{ConditionType, Observation, Reason};

use crate::{
    cluster::{resources, validate::Validated},
    runtime::limit_ranges::{MEMORY, MIB, quantity, read},
};

/// The smallest limit that a member can size itself for.
const MIN_LIMIT: f64 = 320.0 * MIB;

pub fn observation(validated: &Validated) -> Option<Observation> {
    let resources = resources::fitted(&validated.spec, validated.pod_defaults, &validated.limit_ranges);
    let limit = read(&resources.limits, MEMORY).filter(|limit| *limit < MIN_LIMIT)?;
    let source = if validated.spec.resources.limits.contains_key(MEMORY) {
        "the spec"
    } else {
        "a LimitRange"
    };
    let message = format!(
        "{source} limits the members' memory to {}, and below {} a member can be killed under load: set spec.resources.limits.memory to \
         512Mi or more, and raise any LimitRange that forbids it",
        quantity(MEMORY, limit).0,
        quantity(MEMORY, MIN_LIMIT).0
    );
    Some(Observation::new(
        ConditionType::MEMORY_LIMIT_LOW,
        true,
        Reason::MEMORY_LIMIT_LOW,
        message,
    ))
}
