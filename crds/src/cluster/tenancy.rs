//! `spec.tenancy`: the allowed namespaces, and the names, limits and placement of Tenants.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use schemars::{JsonSchema, Schema, transform::RecursiveTransform};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{moves::Pin, naming::Naming};
use crate::{
    rules,
    tenant::{Access, TenantPolicy},
};

/// A cluster's policy for its tenants.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tenancy {
    /// Other namespaces that may hold Tenants of this cluster. Its own namespace always may. Default: none.
    ///
    /// If a namespace stops being allowed, its Tenants are suspended. Their data is kept.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub allowed_namespaces: AllowedNamespaces,

    /// The scheme of tenant names: Global or Namespaced. It cannot change. Default Global.
    ///
    /// With Namespaced, a Tenant of another namespace is named `NAMESPACE--NAME`, and `ceilings.weight` defaults to the default weight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Naming")]
    pub naming: Option<Naming>,

    /// Values for the fields that a Tenant omits. A default above its ceiling counts as the ceiling.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = RecursiveTransform(describe_as_default))]
    pub defaults: TenantPolicy,

    /// The highest values that a Tenant may request.
    ///
    /// A Tenant that requests more gets `Accepted=False, reason=ExceedsCeiling`. A new tenant is not created, and an existing
    /// one gets the ceiling.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = RecursiveTransform(describe_as_ceiling))]
    pub ceilings: TenantPolicy,

    /// Limits and access for up to 256 single tenants. Default: none.
    ///
    /// A value replaces the default and the ceiling of its field. A Tenant that requests more gets this value, and stays accepted. Write
    /// quantities as strings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["tenant"]))]
    #[schemars(transform = RecursiveTransform(adapt_to_override))]
    pub overrides: Vec<TenantOverride>,

    /// Pins up to 256 tenants to shards. A tenant that is on another shard is moved while it is served. Default: none.
    ///
    /// Removing an entry leaves the tenant where it is, and cancels a move that is still copying. `status.moves` shows the progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = Tenancy::MAX_PINS), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["tenant"]))]
    pub placement: Vec<Pin>,
}

/// The limits and the access that the cluster imposes on one tenant, or allows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TenantOverride {
    /// The tenant's name in URLs, as in the Tenant's `status.tenantName`. The tenant need not exist yet.
    #[schemars(length(max = 63), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
        "tenancy.overrides[].tenant must be the Tenant's status.tenantName: lower-case letters, digits and `-`",
    )))]
    pub tenant: String,

    /// The widest access that the tenant gets. Default: no override.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Access")]
    pub access: Option<Access>,

    /// The limits and the weight.
    #[serde(flatten)]
    pub policy: TenantPolicy,
}

/// The rule is on the root of the object, because `tenancy` itself may appear or disappear.
pub(super) fn naming_rule() -> rules::Rules {
    let is_namespaced = |object| format!("({object}.spec.?tenancy.?naming.orValue('Global') == 'Namespaced')");
    let rule = rules::transition(
        &format!("{} == {}", is_namespaced("self"), is_namespaced("oldSelf")),
        "tenancy.naming may not change: it determines the names under which the tenants are stored, so create another KvCluster",
    );
    rules::at_field("spec.tenancy.naming", rule)
}

/// Starts the last sentence of a policy field's summary. It is true only in a Tenant.
const TENANT_DEFAULT: &str = "Default: the cluster's, or";

fn describe_as_default(field: &mut Schema) {
    replace_default(field, |meaning, built_in| format!("{meaning}Default: {built_in}"));
}

/// Refers to `defaults` instead of repeating its text, to keep the CRD below 256 KiB.
fn describe_as_ceiling(field: &mut Schema) {
    replace_default(field, |_, _| "See `defaults`. Default: no ceiling.".to_owned());
}

/// Also makes each quantity a string. An API server that ignores `maxLength` of an int-or-string would find its rule too costly for a list.
fn adapt_to_override(field: &mut Schema) {
    replace_default(field, |_, _| "See `defaults`. Default: no override.".to_owned());
    if field.remove("x-kubernetes-int-or-string").is_some() {
        field.insert("type".to_owned(), "string".into());
    }

    // The CRD has no room for the other rules. The schema bounds the weight, and the operator lowers `ttl.default` to `ttl.max`.
    if field.get("type").is_some_and(|type_| type_ != "string") {
        field.remove("x-kubernetes-validations");
    }
}

/// Replaces a description that has [`TENANT_DEFAULT`]. `replacement` gets the text before it, and the text from the built-in default on.
fn replace_default(field: &mut Schema, replacement: impl Fn(&str, &str) -> String) {
    if let Some(Value::String(description)) = field.get_mut("description")
        && let Some((meaning, rest)) = description.split_once(TENANT_DEFAULT)
    {
        let built_in = rest.trim_start().trim_start_matches("else").trim_start();
        *description = replacement(meaning, built_in);
    }
}

impl Tenancy {
    /// The maximum length of `placement`.
    pub const MAX_PINS: usize = 256;

    /// Returns `naming`, or its default.
    pub fn naming(&self) -> Naming {
        self.naming.unwrap_or_default()
    }

    /// Returns the entry of `overrides` for this tenant.
    pub fn override_of(&self, tenant: &str) -> Option<&TenantOverride> {
        self.overrides.iter().find(|entry| entry.tenant == tenant)
    }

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
