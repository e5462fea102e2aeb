//! Grants: the credentials that a Tenant declares in addition to its own token, and their status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// The name of a grant or an issuer.
const NAME: &str = "^[a-z0-9][a-z0-9._@-]*$";
/// The name of a Secret or a ServiceAccount, without anchors.
const OBJECT_NAME: &str = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*";

/// Permissions for one holder: the readers of a Secret, a ServiceAccount, users of an OIDC issuer, or clients with a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true, "x-kubernetes-validations" = grant_rules()))]
pub struct Grant {
    /// The grant's name, unique in the Tenant. Renaming a grant revokes its token.
    #[schemars(length(min = 1, max = 63), extend("x-kubernetes-validations" = rules::rule(
        &format!("self.matches('{NAME}')"),
        "grants[].name must consist of lower-case letters, digits and `._@-`, and begin with a letter or digit",
    )))]
    pub name: String,

    /// The Secret that receives a token for this grant, in the Tenant's namespace. A Secret with another owner is not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), extend("x-kubernetes-validations" = rules::rule(
        &format!("self.matches(r'^{OBJECT_NAME}$')"),
        "grants[].secretName must be the name of a Secret: lower-case letters, digits, `-` and `.`, beginning and ending with a letter or digit",
    )))]
    pub secret_name: Option<String>,

    /// The ServiceAccount whose pods get the permissions: `name` in the Tenant's namespace, or `namespace/name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317), extend("x-kubernetes-validations" = rules::rule(
        &format!("self.matches(r'^([a-z0-9]([-a-z0-9]{{0,61}}[a-z0-9])?/)?{OBJECT_NAME}$')"),
        "grants[].serviceAccount must be `name` or `namespace/name` in lower case, such as web or shop/web, without `system:serviceaccount:`",
    )))]
    pub service_account: Option<String>,

    /// The OIDC tokens that get the permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "OidcHolder")]
    pub oidc: Option<OidcHolder>,

    /// An existing Secret with a random password, which clients send in place of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PasswordSource")]
    pub password_from: Option<PasswordSource>,

    /// Allows everything in the tenant, including the management of tokens and users. Default false.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub admin: bool,

    /// The keys that the holder may read and write: 1 to 16 rules, which add up. Required unless `admin` is true.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub rules: Vec<GrantRule>,

    /// The time at which the grant stops applying, such as `2027-06-01T00:00:00Z`. Default: never.
    // A string, because one unparsable value must not make the whole Tenant unreadable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("format" = "date-time", "x-kubernetes-validations" = rules::rule(
        "self < timestamp('9999-01-01T00:00:00Z')",
        "grants[].expiresAt must be before the year 9999: leave it out for a grant that does not expire",
    )))]
    pub expires_at: Option<String>,
}

/// Selects a key of a Secret in the Tenant's namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true, "x-kubernetes-validations" = only_fields(
    &["name", "key"],
    "grants[].passwordFrom has an unknown field: its fields are name and key, and the Secret must be in the Tenant's namespace",
)))]
pub struct PasswordSource {
    /// The name of a Secret in the Tenant's namespace. The operator only reads it.
    #[schemars(length(min = 1, max = 253), extend("x-kubernetes-validations" = rules::object_name("grants[].passwordFrom.name", "Secret")))]
    pub name: String,

    /// The key that holds the password: 24 to 256 visible ASCII characters, optionally after the tenant's name and `_`.
    #[schemars(length(min = 1, max = 253), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[-._a-zA-Z0-9]+$')",
        "grants[].passwordFrom.key must be a key of the Secret, such as password: letters, digits, `-`, `_` and `.`",
    )))]
    pub key: String,
}

/// Selects OIDC tokens by their claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true, "x-kubernetes-validations" = only_fields(
    &["issuer", "claim", "value", "requiredClaims"],
    "grants[].oidc has an unknown field: its fields are issuer, claim, value and requiredClaims",
)))]
pub struct OidcHolder {
    /// The name of an entry in the KvCluster's `auth.issuers`.
    #[schemars(length(min = 1, max = 63), extend("x-kubernetes-validations" = rules::rule(
        &format!("self.matches('{NAME}')"),
        "grants[].oidc.issuer must be the name of an entry in the KvCluster's auth.issuers, such as corp, and not its URL",
    )))]
    pub issuer: String,

    /// The name of a claim, such as `sub` or `groups`. Dots separate nested names, as in `realm_access.roles`.
    #[schemars(length(min = 1, max = 256))]
    pub claim: String,

    /// The value that the claim must have, or contain if it is an array or a list of scopes.
    #[schemars(length(min = 1, max = 256))]
    pub value: String,

    /// Up to 8 further claims that the token must have as well. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub required_claims: Vec<RequiredClaim>,
}

/// A claim that a token must have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RequiredClaim {
    /// The name of the claim, as in `oidc.claim`.
    #[schemars(length(min = 1, max = 256))]
    pub claim: String,

    /// Its value, as in `oidc.value`.
    #[schemars(length(min = 1, max = 256))]
    pub value: String,
}

/// Allows access to the keys that start with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true, "x-kubernetes-validations" = only_fields(
    &["scopes", "prefix"],
    "a rule has an unknown field, or a prefix without a value: write {scopes: [read], prefix: carts/}, or omit prefix for all keys",
)))]
pub struct GrantRule {
    /// The allowed access: `read`, `write` or both.
    #[schemars(length(min = 1, max = 2))]
    pub scopes: Vec<Scope>,

    /// The start of the allowed keys, at most 256 bytes. It has no wildcards. Default: all keys.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-validations" = rules::rule(
        r"bytes(self).size() <= 256 && !self.contains('\x00')",
        "grants[].rules[].prefix must have at most 256 bytes of UTF-8 and no NUL character: use a shorter prefix",
    )))]
    pub prefix: String,
}

/// A kind of access to records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// Read records.
    Read,
    /// Write and delete records.
    Write,
}

/// The observed state of a grant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GrantStatus {
    /// The grant's name.
    pub name: String,

    /// The grant's state. The Tenant is Ready only if every grant is Active or Expired.
    pub state: GrantState,

    /// The problem and its remedy. An Active grant has a message only if its password lacks the tenant prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// The permissions that are stored in the cluster, in words: `read all keys; write keys that start with "carts/"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allows: Option<String>,

    /// The expiry that is stored in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,

    /// The Secret to which the grant's token was last written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,

    /// The generation of the token in that Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
}

/// The state of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum GrantState {
    /// Stored in the cluster, with its Secret if it has one.
    Active,
    /// Past its `expiresAt`.
    Expired,
    /// Not stored yet, or its Secret is not written yet.
    Pending,
    /// The members cannot store this version, or its password is missing or weak.
    Invalid,
    /// The KvCluster has no such issuer.
    IssuerNotFound,
    /// A Secret of that name has another owner.
    SecretNotOwned,
    /// Its Secret cannot be written or read.
    ApplyFailed,
}

/// Rejects an object with other fields than these, or with a null. Unless its client asks for strict validation, the API server would
/// drop them, which can widen a grant. CEL cannot name a preserved field, but counts it.
fn only_fields(names: &[&str], message: &str) -> Rules {
    let present: Vec<String> = names.iter().map(|name| format!("(has(self.{name}) ? 1 : 0)")).collect();
    rules::rule(&format!("size(dyn(self)) == {}", present.join(" + ")), message)
}

fn grant_rules() -> Rules {
    [
        only_fields(
            &["name", "secretName", "serviceAccount", "oidc", "passwordFrom", "admin", "rules", "expiresAt"],
            "a grant has an unknown field: its fields are name, secretName, serviceAccount, oidc, passwordFrom, admin, rules and expiresAt, \
             and prefix belongs in a rule",
        ),
        rules::rule(
            "[has(self.secretName), has(self.serviceAccount), has(self.oidc), has(self.passwordFrom)].exists_one(holder, holder)",
            "a grant needs exactly one of secretName, serviceAccount, oidc and passwordFrom: write one grant for each holder",
        ),
        rules::rule(
            "(has(self.admin) && self.admin) != (has(self.rules) && self.rules.size() > 0)",
            "a grant needs either `admin: true` or 1 to 16 rules, such as `rules: [{scopes: [read]}]`, but not both",
        ),
    ]
    .concat()
}

/// Returns the rules on the list of grants.
pub(super) fn list_rules() -> Rules {
    rules::rule(
        "self.all(a, !has(a.secretName) || self.exists_one(b, has(b.secretName) && b.secretName == a.secretName))",
        "two grants have the same secretName: give each grant a Secret of its own",
    )
}

/// Returns the rules that need the Tenant's name.
pub(super) fn object_rules() -> Rules {
    let own = "has(self.spec.credentials) && has(self.spec.credentials.secretName) ? self.spec.credentials.secretName : \
               self.metadata.name + '-kv-credentials'";
    let rule = rules::rule(
        &format!("!has(self.spec.grants) || !(({own}) in self.spec.grants.map(grant, has(grant.secretName), grant.secretName))"),
        "a grant's secretName is the Tenant's own Secret (credentials.secretName, or the Tenant's name plus -kv-credentials): choose \
         another name",
    );
    rules::at_field("spec.grants", rule)
}
