//! What each member's pod asks for.

use std::collections::BTreeMap;

use k8s_openapi::{api::core::v1::ResourceRequirements, apimachinery::pkg::api::resource::Quantity};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// Processor and memory of one member.
///
/// A type of our own, because a Pod's has `claims` as well, which nothing here would obey.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// What a member is guaranteed, such as `cpu: 500m` and `memory: 512Mi`. Default: the limit, or without one 20m and 64Mi.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "amounts")]
    pub requests: BTreeMap<String, Quantity>,

    /// What a member may use at most, such as `memory: 1Gi`. Default: no bound.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "amounts")]
    pub limits: BTreeMap<String, Quantity>,
}

impl Resources {
    /// The same, as a container takes it; none where nothing is asked for.
    pub fn to_requirements(&self) -> Option<ResourceRequirements> {
        let stated = |amounts: &BTreeMap<String, Quantity>| (!amounts.is_empty()).then(|| amounts.clone());
        (*self != Self::default()).then(|| ResourceRequirements {
            claims: None,
            requests: stated(&self.requests),
            limits: stated(&self.limits),
        })
    }
}

/// Amounts by resource name. The pattern is that of a Kubernetes quantity: `500m` and `1.5` make sense for processors.
fn amounts(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {
            "x-kubernetes-int-or-string": true,
            "pattern": r"^[0-9]+(\.[0-9]+)?([numkMGTPE]|[KMGTPE]i|[eE][0-9]+)?$",
        },
    })
}

/// How strictly the members of a shard are kept apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Spread {
    /// Members share a node when no other is left.
    #[default]
    Preferred,
    /// Members never share a node.
    Required,
}

/// Longer than a member takes to hand over, to drain its requests and to close its stores.
pub(super) fn grace_seconds() -> i64 {
    45
}

pub(super) fn non_root(field: &str) -> Rules {
    rules::rule(
        "(!has(self.runAsNonRoot) || self.runAsNonRoot) && (!has(self.runAsUser) || self.runAsUser > 0)",
        &format!("{field} may not run members as root: give a runAsUser above 0 or none, and leave runAsNonRoot out"),
    )
}

pub(super) fn container_rules() -> Rules {
    let unprivileged = rules::rule(
        "!(has(self.privileged) && self.privileged) && !(has(self.allowPrivilegeEscalation) && self.allowPrivilegeEscalation) \
         && !(has(self.capabilities) && has(self.capabilities.add) && size(self.capabilities.add) > 0)",
        "containerSecurityContext may not give members a privilege, and they need none: leave out privileged, \
         allowPrivilegeEscalation and capabilities.add",
    );
    [non_root("containerSecurityContext"), unprivileged].concat()
}
