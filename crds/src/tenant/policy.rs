//! Access, quota, limits, expiry, rate limits and weight. A Tenant requests them, and a KvCluster sets their defaults and ceilings.

use std::collections::BTreeMap;

use kvfleet_policy::{LIMITS, Limit, Policy, Unit, WEIGHT};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{duration::Duration, quantity::Quantity, rules};

const VALIDATIONS: &str = "x-kubernetes-validations";

/// One section of the limits, such as `quota`: the value of each field by its name, as written in the manifest.
pub type LimitValues = BTreeMap<String, Value>;

/// The requests that a tenant accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Access {
    /// Reads and writes.
    #[default]
    ReadWrite,
    /// Reads only. Records still expire.
    ReadOnly,
    /// No requests.
    Suspended,
}

impl From<Access> for kvfleet_policy::Access {
    fn from(access: Access) -> Self {
        match access {
            Access::ReadWrite => Self::ReadWrite,
            Access::ReadOnly => Self::ReadOnly,
            Access::Suspended => Self::Suspended,
        }
    }
}

/// Tenant settings. All fields are optional.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantPolicy {
    /// A tenant's storage quota.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = section("quota"))]
    pub quota: LimitValues,

    /// Per-record and per-batch limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = section("limits"))]
    pub limits: LimitValues,

    /// Record expiry.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = section("ttl"))]
    pub ttl: LimitValues,

    /// A tenant's rate limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = section("rateLimit"))]
    pub rate_limit: LimitValues,

    /// A tenant's share of contended capacity, from 1 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100), extend("x-kubernetes-validations" = weight_rules()))]
    pub weight: Option<u32>,
}

impl TenantPolicy {
    /// Returns the fields that are set, including `weight`.
    pub fn values(&self) -> Policy {
        let sections = [
            ("quota", &self.quota),
            ("limits", &self.limits),
            ("ttl", &self.ttl),
            ("rateLimit", &self.rate_limit),
        ];
        let mut policy = Policy::from_iter(self.weight.map(|weight| (WEIGHT.to_owned(), weight.to_string())));
        for (section, values) in sections {
            for (name, value) in values.iter().filter(|(_, value)| !value.is_null()) {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                policy.insert(format!("{section}.{name}"), text);
            }
        }
        policy
    }
}

/// Repeats the schema's bounds, whose messages name only the bound that was violated.
pub(super) fn weight_rules() -> rules::Rules {
    rules::rule(
        "self >= 1 && self <= 100",
        "weight must be a whole number from 1 to 100; 1 is the smallest weight and the default",
    )
}

/// Returns a transform that gives a [`LimitValues`] the fields of one section of [`LIMITS`].
pub(super) fn section(section: &'static str) -> impl Fn(&mut Schema) {
    move |schema| {
        let limits = LIMITS.iter().filter(|limit| limit.split_path().0 == section);
        let fields = limits.map(|limit| (limit.split_path().1, field_schema(limit)));
        schema.remove("additionalProperties");
        schema.insert("properties".to_owned(), fields.collect());

        if section == "ttl" {
            let message = "ttl.default must not be longer than ttl.max: lower the one or raise the other";
            schema.insert(VALIDATIONS.to_owned(), json!(rules::duration_order("default", "max", message)));
        }
    }
}

fn field_schema(limit: &Limit) -> Schema {
    let [min, max] = limit.format_range();
    let with_rules = |mut schema: Schema, rules: rules::Rules| {
        schema.insert(VALIDATIONS.to_owned(), json!(rules));
        schema
    };
    let generator = &mut SchemaGenerator::default();
    let mut schema = match limit.unit {
        Unit::Count => json_schema!({"type": "integer", "format": "int64", "minimum": limit.range.start(), "maximum": limit.range.end()}),
        Unit::Bytes => with_rules(Quantity::json_schema(generator), rules::quantity(limit.path, &min, &max)),
        Unit::Milliseconds => with_rules(Duration::json_schema(generator), rules::duration(limit.path, &min, &max)),
    };
    let description = limit.describe().replace("Default:", "Default: the cluster's, or else");
    schema.insert("description".to_owned(), description.into());
    schema
}
