//! `spec.tenancy`: the allowed namespaces, the defaults and ceilings for Tenants, and their placement.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use schemars::{JsonSchema, Schema, transform::RecursiveTransform};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::moves::Pin;
use crate::{rules, tenant::TenantPolicy};

/// A cluster's policy for its tenants.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tenancy {
    /// Other namespaces that may hold Tenants of this cluster. Its own namespace always may. Default: none.
    ///
    /// If a namespace stops being allowed, its Tenants are suspended. Their data is kept.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub allowed_namespaces: AllowedNamespaces,

    /// Values for the fields that a Tenant omits. A default above its ceiling counts as the ceiling.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = RecursiveTransform(describe_as_default))]
    pub defaults: TenantPolicy,

    /// The highest values that a Tenant may request.
    ///
    /// A Tenant that requests more gets `Accepted=False, reason=ExceedsCeiling`. Its last accepted configuration stays in effect.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = RecursiveTransform(describe_as_ceiling))]
    pub ceilings: TenantPolicy,

    /// Pins up to 256 tenants to shards. A tenant that is on another shard is moved while it is served. Default: none.
    ///
    /// Removing an entry leaves the tenant where it is, and cancels a move that is still copying. `status.moves` shows the progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = Tenancy::MAX_PINS), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["tenant"]))]
    pub placement: Vec<Pin>,
}

/// Starts the last sentence of a policy field's summary. It is true only in a Tenant.
const TENANT_DEFAULT: &str = "Default: the cluster's, or";

fn describe_as_default(field: &mut Schema) {
    replace_default(field, |built_in| format!("Default: {built_in}"));
}

fn describe_as_ceiling(field: &mut Schema) {
    replace_default(field, |_| "Default: no ceiling.".to_owned());
}

/// Replaces a description from [`TENANT_DEFAULT`] on. `replacement` gets the built-in default and the paragraphs after it.
fn replace_default(field: &mut Schema, replacement: impl Fn(&str) -> String) {
    if let Some(Value::String(description)) = field.get_mut("description")
        && let Some((meaning, rest)) = description.split_once(TENANT_DEFAULT)
    {
        let built_in = rest.trim_start().trim_start_matches("else").trim_start();
        *description = format!("{meaning}{}", replacement(built_in));
    }
}

impl Tenancy {
    /// The maximum length of `placement`.
    pub const MAX_PINS: usize = 256;

    /// Returns the shard that `placement` pins this tenant to.
    pub fn pinned_shard(&self, tenant: &str) -> Option<u32> {
        self.placement.iter().find(|pin| pin.tenant == tenant).map(|pin| pin.shard)
    }
}

/// The namespaces that may hold Tenants of a cluster, in addition to its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = selector_rules()))]
pub struct AllowedNamespaces {
    /// Same: no other namespace. All: every namespace. Selector: those whose labels match `selector`. Default Same.
    #[serde(default)]
    pub from: FromNamespaces,

    /// The labels of the allowed namespaces, with `from: Selector`. An empty selector matches every namespace.
    ///
    /// An operator installed with `watchNamespaces` cannot read these labels, and rejects `from: Selector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "LabelSelector")]
    pub selector: Option<LabelSelector>,
}

/// The method of selecting the allowed namespaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum FromNamespaces {
    /// Only the cluster's own.
    #[default]
    Same,
    /// Every namespace.
    All,
    /// The cluster's own, and those that the selector matches.
    Selector,
}

fn selector_rules() -> rules::Rules {
    let all = [
        rules::rule(
            "self.from != 'Selector' || has(self.selector)",
            "tenancy.allowedNamespaces.selector is required with from: Selector: name the labels of the namespaces, or use from: All",
        ),
        // The selector would look like a restriction but have no effect.
        rules::rule(
            "self.from != 'All' || !has(self.selector) || !(has(self.selector.matchLabels) || has(self.selector.matchExpressions))",
            "tenancy.allowedNamespaces.selector restricts nothing with from: All: use from: Selector, or remove the selector",
        ),
        rules::rule(
            "!has(self.selector) || !has(self.selector.matchExpressions) || self.selector.matchExpressions.all(e, \
             has(e.values) && size(e.values) > 0 ? e.operator == 'In' || e.operator == 'NotIn' \
             : e.operator == 'Exists' || e.operator == 'DoesNotExist')",
            "tenancy.allowedNamespaces.selector.matchExpressions: use the operator In or NotIn with values, Exists or DoesNotExist without",
        ),
    ];
    rules::at_field("selector", all.concat())
}
