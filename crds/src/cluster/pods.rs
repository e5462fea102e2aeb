//! Resources, placement and security settings of the members' pods.

use std::collections::BTreeMap;

use k8s_openapi::{api::core::v1::ResourceRequirements, apimachinery::pkg::api::resource::Quantity};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// CPU and memory of one member.
///
/// Unlike a container's resources, it has no `claims` field, which the operator would ignore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// Guaranteed resources, such as `cpu: 500m` and `memory: 512Mi`. Default: the limit if set, otherwise the default in `resources`.
    ///
    /// Write a fraction as `500m` or `"0.5"`. Unlike a Pod, a custom resource cannot take the number `0.5`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "amounts_schema", extend("x-kubernetes-validations" = amount_rules("requests")))]
    pub requests: BTreeMap<String, Quantity>,

    /// Maximum resources, such as `memory: 1Gi`. Default: no limit.
    ///
    /// Write a fraction as `500m` or `"0.5"`. Unlike a Pod, a custom resource cannot take the number `0.5`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "amounts_schema", extend("x-kubernetes-validations" = amount_rules("limits")))]
    pub limits: BTreeMap<String, Quantity>,
}

impl Resources {
    /// Converts to a container's resource requirements. Returns `None` if nothing is set.
    pub fn to_requirements(&self) -> Option<ResourceRequirements> {
        let non_empty = |amounts: &BTreeMap<String, Quantity>| (!amounts.is_empty()).then(|| amounts.clone());
        (*self != Self::default()).then(|| ResourceRequirements {
            claims: None,
            requests: non_empty(&self.requests),
            limits: non_empty(&self.limits),
        })
    }
}

/// Schema of a map from resource name to Kubernetes quantity.
fn amounts_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": { "x-kubernetes-int-or-string": true },
    })
}

/// The smallest limit of memory or ephemeral storage with which a member can start, in MiB. A limit of 0 means none.
pub const MIN_LIMIT_MIB: u64 = 8;
/// Upper bound for a CPU request, above the core count of any node.
pub const MAX_CORES: u64 = 4_096;
/// Upper bound for a CPU limit, which may exceed the node's cores. Linux rejects a quota from 2^44 µs, and the period is 100 ms.
pub const MAX_LIMIT_CORES: u64 = 175_000_000;

/// The rules of `resources.requests` or `resources.limits`. A malformed amount fails the first rule only. The API server's cost
/// estimate assumes amounts of 3 MiB, so a regular expression over all entries would exceed its budget.
fn amount_rules(part: &str) -> Rules {
    let well_formed = rules::ratcheted(
        "self.all(name, type(self[name]) == int || isQuantity(self[name]))",
        &format!("resources.{part} must hold quantities: write memory as 512Mi or 1Gi (not 1GB), and cpu as 500m or 2"),
    );
    let known_names = rules::ratcheted(
        "self.all(name, name in ['cpu', 'memory', 'ephemeral-storage'] || name.startsWith('hugepages-') || name.contains('/'))",
        &format!("resources.{part} names an unknown resource: write cpu, memory or ephemeral-storage; the volume's size is storage.size"),
    );
    let entry = |name: &str, condition: &str, message: &str| {
        let amount = format!("string(self['{name}'])");
        let rule = format!("!isQuantity({amount}) || [quantity({amount})].all(amount, {condition})");
        rules::ratcheted_entry(name, &rule, &format!("resources.{part}.{name} {message}"))
    };
    let bytes = |name| match part {
        "limits" => entry(
            name,
            &format!("amount.compareTo(quantity('{MIN_LIMIT_MIB}Mi')) >= 0 || amount.compareTo(quantity('0')) == 0"),
            &format!(
                "must be at least {MIN_LIMIT_MIB}Mi: write a size such as 512Mi, because 512m means 0.512 bytes and 512 means 512 bytes"
            ),
        ),
        // A pod runs with any small request, and earlier releases accept one.
        _ => entry(
            name,
            "amount.compareTo(quantity('0')) >= 0",
            "may not be negative: write a size such as 512Mi",
        ),
    };
    let max = if part == "limits" { MAX_LIMIT_CORES } else { MAX_CORES };
    let cpu = entry(
        "cpu",
        &format!("amount.compareTo(quantity('0')) >= 0 && amount.compareTo(quantity('{max}')) <= 0"),
        &format!("must be from 0 to {max} cores: write 500m for half a core, because 500M means 500 million cores"),
    );
    [well_formed, known_names, bytes("memory"), bytes("ephemeral-storage"), cpu].concat()
}

/// Kubernetes rejects a pod whose request exceeds its limit.
pub(crate) fn resource_rules() -> Rules {
    let within_limit = |name: &str| {
        let [request, limit] = ["requests", "limits"].map(|part| format!("string(self.{part}['{name}'])"));
        let rule = format!(
            "!has(self.requests) || !has(self.limits) || !('{name}' in self.requests) || !('{name}' in self.limits) \
             || !isQuantity({request}) || !isQuantity({limit}) || quantity({request}).compareTo(quantity({limit})) <= 0"
        );
        let message = format!("resources.requests.{name} is above resources.limits.{name}: lower the request, or raise the limit");
        rules::ratcheted(&rule, &message)
    };
    ["cpu", "memory", "ephemeral-storage"].map(within_limit).concat()
}

/// The requests and the priority that members get where the spec sets none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PodDefaults {
    /// 20m, 64Mi and no PriorityClass.
    #[default]
    Minimal,
    /// 100m, 512Mi and the PriorityClass of the operator's chart.
    Standard,
}

/// The strictness of anti-affinity between the members of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Spread {
    /// Members share a node if no other is available.
    #[default]
    Preferred,
    /// Members never share a node.
    Required,
}

/// Long enough for a member to transfer leadership, drain its requests and close its stores.
pub(super) fn default_grace_seconds() -> i64 {
    45
}

pub(super) fn non_root_rules(field: &str) -> Rules {
    rules::rule(
        "(!has(self.runAsNonRoot) || self.runAsNonRoot) && (!has(self.runAsUser) || self.runAsUser > 0)",
        &format!("{field} may not run members as root: set runAsUser above 0 or omit it, and omit runAsNonRoot"),
    )
}

pub(super) fn container_rules() -> Rules {
    let unprivileged = rules::rule(
        "!(has(self.privileged) && self.privileged) && !(has(self.allowPrivilegeEscalation) && self.allowPrivilegeEscalation) \
         && !(has(self.capabilities) && has(self.capabilities.add) && size(self.capabilities.add) > 0)",
        "containerSecurityContext may not give members a privilege, and they need none: leave out privileged, \
         allowPrivilegeEscalation and capabilities.add",
    );
    [non_root_rules("containerSecurityContext"), unprivileged].concat()
}
