//! The identity in a verified ServiceAccount or OIDC token, and the grants that it matches.

use serde_json::{Map, Value};

use super::key_status::KeyStatus;
use crate::state::access::Holder;

/// No grant names a longer claim. This also bounds the depth of nested claims.
const MAX_NAME_BYTES: usize = 256;
/// The limit of OpenID Connect Core, section 2.
const MAX_SUBJECT_CHARS: usize = 255;
/// The claims that list scopes, separated by spaces: that of RFC 9068, and that of Microsoft Entra ID.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// An entry of `access.json` that accepts the token.
#[derive(Debug)]
pub(super) struct AcceptingIssuer {
    pub(super) name: String,
    pub(super) is_kubernetes: bool,
    pub(super) key: KeyStatus,
}

#[derive(Debug)]
pub struct ExternalIdentity {
    /// Several entries may share a URL and differ in their audience.
    issuers: Vec<AcceptingIssuer>,
    subject: String,
    /// Sorted pairs of claim and value. Empty unless an OIDC issuer accepts the token.
    claims: Vec<(String, String)>,
    /// Removed when the issuers change, after which other entries may accept the token.
    pub(super) settings: KeyStatus,
}

impl ExternalIdentity {
    pub(super) fn new(issuers: Vec<AcceptingIssuer>, all: &Map<String, Value>, settings: KeyStatus) -> Self {
        let is_oidc = issuers.iter().any(|issuer| !issuer.is_kubernetes);
        ExternalIdentity {
            subject: all.get("sub").and_then(text).unwrap_or_default(),
            claims: if is_oidc { flatten(all) } else { Vec::new() },
            issuers,
            settings,
        }
    }

    /// Returns the namespace and the name of the ServiceAccount, if Kubernetes has issued the token to one.
    pub fn service_account(&self) -> Option<(&str, &str)> {
        self.current_issuers().find(|issuer| issuer.is_kubernetes)?;
        self.subject.strip_prefix("system:serviceaccount:")?.split_once(':')
    }

    /// Returns the name of the first entry that accepts the token.
    pub fn issuer(&self) -> &str {
        self.issuers.first().map_or("", |issuer| &issuer.name)
    }

    /// Describes the bearer for the audit trail. The subject is quoted, with control characters escaped.
    pub fn describe(&self) -> String {
        let subject: String = self.subject.chars().take(MAX_SUBJECT_CHARS).collect();
        format!("issuer={} sub={subject:?}", self.issuer())
    }

    /// Whether a grant for `holder` applies to this identity.
    pub fn is(&self, holder: &Holder) -> bool {
        let is_from = |name: &String| self.current_issuers().any(|issuer| !issuer.is_kubernetes && issuer.name == *name);
        let has = |claim, value| {
            self.claims
                .binary_search_by(|(name, text)| (name, text).cmp(&(claim, value)))
                .is_ok()
        };
        match holder {
            Holder::Token | Holder::Password { .. } => false,
            Holder::ServiceAccount { namespace, name } => self.service_account() == Some((namespace, name)),
            Holder::Oidc { issuer, claim, value } => is_from(issuer) && has(claim, value),
            Holder::OidcClaims { issuer, claims } => is_from(issuer) && claims.iter().all(|one| has(&one.claim, &one.value)),
        }
    }

    /// Returns the approximate heap memory in bytes.
    pub(super) fn bytes(&self) -> u64 {
        let claims = self.claims.iter().map(|(name, value)| 96 + name.len() + value.len());
        (claims.sum::<usize>() + self.subject.len() + 128 * self.issuers.len()) as u64
    }

    fn current_issuers(&self) -> impl Iterator<Item = &AcceptingIssuer> {
        self.issuers.iter().filter(|issuer| !issuer.key.is_removed())
    }
}

/// Returns a pair for each value that a grant can match: each element of an array, each scope, and nested claims under dotted names.
fn flatten(all: &Map<String, Value>) -> Vec<(String, String)> {
    // Cognito and Apple send the string "true".
    let is_email_verified = all
        .get("email_verified")
        .is_none_or(|verified| verified == true || verified == "true");
    let trusted = all.iter().filter(|(name, _)| *name != "email" || is_email_verified);
    let mut pending: Vec<(String, &Value)> = trusted.map(|(name, value)| (name.clone(), value)).collect();
    let mut claims = Vec::new();
    while let Some((name, value)) = pending.pop() {
        match value {
            _ if name.len() > MAX_NAME_BYTES => {}
            Value::Object(fields) => {
                let nested = fields.iter().map(|(field, value)| (format!("{name}.{field}"), value));
                // A top-level claim may have dots in its name, and takes precedence.
                pending.extend(nested.filter(|(name, _)| !all.contains_key(name)));
            }
            Value::Array(values) => claims.extend(values.iter().filter_map(text).map(|value| (name.clone(), value))),
            Value::String(scopes) if SCOPE_CLAIMS.contains(&name.as_str()) => {
                claims.extend(
                    scopes
                        .split(' ')
                        .chain([scopes.as_str()])
                        .map(|scope| (name.clone(), scope.to_owned())),
                );
            }
            _ => claims.extend(text(value).map(|value| (name, value))),
        }
    }
    claims.sort_unstable();
    claims.dedup();
    claims.shrink_to_fit();
    claims
}

/// Returns a string, or the JSON text of a number or a boolean.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
