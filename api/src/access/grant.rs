//! Grants: the credentials that are declared with a tenant's configuration.

use serde::{Deserialize, Serialize};

use super::{
    password::PasswordHmac,
    rules::{InvalidField, Permissions, Rule, bounds, check_name},
};
use crate::token::Claims;

/// Maximum length of a namespace, a ServiceAccount's name, a claim's name or a claim's value, in bytes.
const HOLDER_FIELD_BYTES: usize = 256;

/// The callers that a grant applies to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub enum Holder {
    /// The bearer of a token with [`GrantClaims`].
    Token,
    /// A pod that presents a projected token of this ServiceAccount.
    ServiceAccount {
        /// The namespace of the ServiceAccount.
        namespace: String,
        /// The name of the ServiceAccount.
        name: String,
    },
    /// The bearer of an OIDC token whose claim equals `value`, or is an array that contains it.
    Oidc {
        /// The name of one of the cluster's issuers.
        issuer: String,
        /// The name of a claim. Dots separate the names of nested claims.
        claim: String,
        /// The required value.
        value: String,
    },
    /// The bearer of an OIDC token that has all of several claims.
    OidcClaims {
        /// The name of one of the cluster's issuers.
        issuer: String,
        /// 2 to 9 claims.
        claims: Vec<RequiredClaim>,
    },
    /// The bearer of a password.
    Password(PasswordHmac),
}

impl Holder {
    /// Returns the holder whose token has the claim `first` and all `others`.
    pub fn oidc(issuer: String, first: RequiredClaim, others: impl IntoIterator<Item = RequiredClaim>) -> Self {
        let claims: Vec<_> = std::iter::once(first).chain(others).collect();
        match <[_; 1]>::try_from(claims) {
            Ok([RequiredClaim { claim, value }]) => Holder::Oidc { issuer, claim, value },
            Err(claims) => Holder::OidcClaims { issuer, claims },
        }
    }

    /// Whether this is [`Holder::Password`].
    pub fn is_password(&self) -> bool {
        matches!(self, Holder::Password(_))
    }
}

/// A claim that an OIDC token must have. It is matched like that of [`Holder::Oidc`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RequiredClaim {
    /// The name of the claim.
    pub claim: String,
    /// The required value.
    pub value: String,
}

impl RequiredClaim {
    /// Requires `claim` to have `value`.
    pub fn new(claim: impl Into<String>, value: impl Into<String>) -> Self {
        RequiredClaim {
            claim: claim.into(),
            value: value.into(),
        }
    }
}

/// Gives permissions to a holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Grant {
    /// Unique within the tenant.
    pub name: String,
    /// The callers that the grant applies to.
    pub holder: Holder,
    /// See [`Permissions::admin`](field@Permissions::admin).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub admin: bool,
    /// See [`Permissions::rules`](field@Permissions::rules).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
    /// The time at which the grant stops applying, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<u64>,
}

impl Grant {
    /// Creates a grant that does not expire.
    pub fn new(name: impl Into<String>, holder: Holder, permissions: Permissions) -> Self {
        Grant {
            name: name.into(),
            holder,
            admin: permissions.admin,
            rules: permissions.rules,
            expires_at: None,
        }
    }

    /// Returns the grant's permissions.
    pub fn permissions(&self) -> Permissions {
        Permissions::new(self.admin, self.rules.clone())
    }

    fn validate(&self) -> Result<(), InvalidField> {
        check_name("/name", &self.name)?;
        let fields = match &self.holder {
            Holder::Token | Holder::Password(_) => Vec::new(),
            Holder::ServiceAccount { namespace, name } => vec![("/serviceAccount", namespace), ("/serviceAccount", name)],
            Holder::Oidc { issuer, claim, value } => vec![("/oidc/issuer", issuer), ("/oidc/claim", claim), ("/oidc/value", value)],
            Holder::OidcClaims { claims, .. } if !(2..=bounds::CLAIMS).contains(&claims.len()) => {
                return Err(InvalidField::new("/oidc/requiredClaims", "must add 1 to 8 claims to the first one"));
            }
            Holder::OidcClaims { issuer, claims } => {
                let texts = claims.iter().flat_map(|one| [&one.claim, &one.value]);
                texts
                    .map(|text| ("/oidc/requiredClaims", text))
                    .chain([("/oidc/issuer", issuer)])
                    .collect()
            }
        };
        match fields.iter().find(|(_, text)| !(1..=HOLDER_FIELD_BYTES).contains(&text.len())) {
            Some((pointer, _)) => Err(InvalidField::new(*pointer, "must have 1 to 256 bytes")),
            None => self.permissions().validate(),
        }
    }
}

/// The declared credentials of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "AccessFields", into = "AccessFields")]
#[non_exhaustive]
pub struct TenantAccess {
    /// Whether the tenant's own token is accepted. Setting this to false revokes that token permanently.
    pub own_token: bool,
    /// The grants. In JSON, those with a password are in the field `passwordGrants`, so they come last after parsing.
    pub grants: Vec<Grant>,
}

/// The JSON form of [`TenantAccess`]. It has a separate list for the grants with a password.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default, expecting = "struct TenantAccess")]
struct AccessFields {
    own_token: bool,
    grants: Vec<Grant>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    password_grants: Vec<Grant>,
}

impl Default for AccessFields {
    fn default() -> Self {
        TenantAccess::default().into()
    }
}

impl From<TenantAccess> for AccessFields {
    fn from(TenantAccess { own_token, grants }: TenantAccess) -> Self {
        let (password_grants, grants) = grants.into_iter().partition(|grant| grant.holder.is_password());
        AccessFields {
            own_token,
            grants,
            password_grants,
        }
    }
}

impl From<AccessFields> for TenantAccess {
    fn from(fields: AccessFields) -> Self {
        TenantAccess {
            own_token: fields.own_token,
            grants: fields.grants.into_iter().chain(fields.password_grants).collect(),
        }
    }
}

impl Default for TenantAccess {
    /// Returns the tenant's own token and no grants.
    fn default() -> Self {
        TenantAccess::new(Vec::new())
    }
}

impl TenantAccess {
    /// Returns the tenant's own token and these grants.
    pub fn new(grants: Vec<Grant>) -> Self {
        TenantAccess { own_token: true, grants }
    }

    /// Whether this is the default.
    pub fn is_default(&self) -> bool {
        self.own_token && self.grants.is_empty()
    }

    /// Removes the grants that have a password.
    #[must_use]
    pub fn without_passwords(mut self) -> Self {
        self.grants.retain(|grant| !grant.holder.is_password());
        self
    }

    /// Checks the grants against their bounds.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn validate(&self) -> Result<(), InvalidField> {
        if self.grants.len() > bounds::GRANTS {
            return Err(InvalidField::new("/grants", "a tenant may have at most 32 grants"));
        }
        for (index, grant) in self.grants.iter().enumerate() {
            let pointer = format!("/grants/{index}");
            grant.validate().map_err(|error| error.within(&pointer))?;
            if self.grants.iter().take(index).any(|earlier| earlier.name == grant.name) {
                return Err(InvalidField::new("/name", "an earlier grant has this name; rename one of them").within(&pointer));
            }
        }
        if serde_json::to_vec(&self.grants).is_ok_and(|json| json.len() > bounds::GRANTS_BYTES) {
            return Err(InvalidField::new(
                "/grants",
                "all grants together exceed 32 KiB; use fewer or shorter rules",
            ));
        }
        Ok(())
    }
}

/// The claims of a grant's token, signed with the cluster's signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GrantClaims {
    /// The claims of a tenant's token. `scope` is empty, because the grant has the permissions.
    #[serde(flatten)]
    pub claims: Claims,
    /// The name of the grant.
    pub grant: String,
    /// The revision that added the grant. A later grant with the same name has a different one.
    pub rev: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid_path(grants: &[Grant]) -> Option<String> {
        TenantAccess::new(grants.to_vec()).validate().err().map(|error| error.path())
    }

    #[test]
    fn grants_are_bounded_in_number_and_size() {
        let grant = |number| Grant::new(format!("g{number}"), Holder::Token, Permissions::rules(vec![Rule::read(""); 4]));
        let mut grants: Vec<_> = (0..33).map(grant).collect();
        assert_eq!(invalid_path(&grants).as_deref(), Some("grants"));
        grants.pop();
        let mut padding = std::iter::repeat_n('x', 32_768 - serde_json::to_vec(&grants).unwrap().len());
        for rule in grants.iter_mut().flat_map(|grant| &mut grant.rules) {
            rule.prefix.extend(padding.by_ref().take(256));
        }
        assert_eq!(invalid_path(&grants), None);
        grants[0].name.push('x');
        assert_eq!(invalid_path(&grants).as_deref(), Some("grants"));
    }

    /// Without any claim, a grant would match every token of its issuer.
    #[test]
    fn grant_with_several_claims_has_two_to_nine() {
        for (count, is_valid) in [(0, false), (1, false), (2, true), (9, true), (10, false)] {
            let issuer = "corp".to_owned();
            let claims = vec![RequiredClaim::new("ref", "main"); count];
            let path = invalid_path(&[Grant::new("ci", Holder::OidcClaims { issuer, claims }, Permissions::admin())]);
            assert_eq!(path.as_deref(), (!is_valid).then_some("grants[0].oidc.requiredClaims"), "{count}");
        }
    }
}
