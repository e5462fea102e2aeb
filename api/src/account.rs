//! Request and response types for tokens, users, sessions and the audit trail. Times are in RFC 3339.
//!
//! `Debug` omits passwords and tokens.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use crate::access::Permissions;

/// A password or a token. Serialized as a plain string.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Returns the text.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl<T: Into<String>> From<T> for Secret {
    fn from(text: T) -> Self {
        Secret(text.into())
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("<secret>")
    }
}

/// Body of `POST /api/v1/tenants/{tenant}/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NewToken {
    /// Describes the token. It need not be unique.
    pub name: String,
    /// The permissions.
    #[serde(flatten)]
    pub permissions: Permissions,
    /// The lifetime as a duration, from `1s` to `8760h`. The default is `720h`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
}

impl NewToken {
    /// Describes a token with the default lifetime.
    pub fn new(name: impl Into<String>, permissions: Permissions) -> Self {
        NewToken {
            name: name.into(),
            permissions,
            ttl: None,
        }
    }

    /// Sets the lifetime, in whole seconds.
    #[must_use]
    pub fn with_ttl(mut self, ttl: std::time::Duration) -> Self {
        self.ttl = Some(format!("{}s", ttl.as_secs()));
        self
    }
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TokenInfo {
    /// A UUID.
    pub id: String,
    /// The name that its creator gave it.
    pub name: String,
    /// The permissions.
    #[serde(flatten)]
    pub permissions: Permissions,
    /// The time of its creation.
    pub created_at: String,
    /// The subject of its creator.
    pub created_by: String,
    /// The time at which it expires.
    pub expires_at: String,
}

/// Response of `POST /api/v1/tenants/{tenant}/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CreatedToken {
    /// The token's description.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The token. It cannot be retrieved again.
    pub token: Secret,
}

/// Body of `POST /api/v1/auth/register`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NewUser {
    /// Unique within the tenant.
    pub username: String,
    /// 12 to 256 characters.
    pub password: Secret,
    /// The permissions.
    #[serde(flatten)]
    pub permissions: Permissions,
}

impl NewUser {
    /// Describes a user.
    pub fn new(username: impl Into<String>, password: impl Into<Secret>, permissions: Permissions) -> Self {
        NewUser {
            username: username.into(),
            password: password.into(),
            permissions,
        }
    }
}

/// A user, without the password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UserInfo {
    /// A UUID.
    pub id: String,
    /// The name with which the user logs in.
    pub username: String,
    /// The permissions.
    #[serde(flatten)]
    pub permissions: Permissions,
    /// The time of the registration.
    pub created_at: String,
}

/// Body of `PATCH /api/v1/tenants/{tenant}/users/{name}`. Any change ends the user's sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct UserUpdate {
    /// The new password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
    /// Required if the user changes their own password and is not an admin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_password: Option<Secret>,
    /// The new permissions. Only an admin may set them.
    #[serde(flatten)]
    pub permissions: Option<Permissions>,
}

impl UserUpdate {
    /// Sets the new password.
    #[must_use]
    pub fn with_password(mut self, password: impl Into<Secret>) -> Self {
        self.password = Some(password.into());
        self
    }

    /// Sets the current password.
    #[must_use]
    pub fn with_current_password(mut self, password: impl Into<Secret>) -> Self {
        self.current_password = Some(password.into());
        self
    }

    /// Sets the new permissions.
    #[must_use]
    pub fn with_permissions(mut self, permissions: Permissions) -> Self {
        self.permissions = Some(permissions);
        self
    }
}

/// Body of `POST /api/v1/auth/login`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Login {
    /// The name of the user's tenant.
    pub tenant: String,
    /// The user's name.
    pub username: String,
    /// The user's password.
    pub password: Secret,
}

impl Login {
    /// Describes a login.
    pub fn new(tenant: impl Into<String>, username: impl Into<String>, password: impl Into<Secret>) -> Self {
        Login {
            tenant: tenant.into(),
            username: username.into(),
            password: password.into(),
        }
    }
}

/// Response of `POST /api/v1/auth/login` and `POST /api/v1/auth/refresh`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionTokens {
    /// The token for requests.
    pub access_token: Secret,
    /// Always `Bearer`.
    pub token_type: String,
    /// Seconds until the access token expires.
    pub expires_in: u64,
    /// The token for the next refresh. It can be used once.
    pub refresh_token: Secret,
}

/// An entry of the audit trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditEntry {
    /// The revision of the change.
    pub revision: u64,
    /// The time of the change.
    pub time: String,
    /// The subject of the credential that made the change, or `operator`.
    pub actor: String,
    /// The kind of change, such as `token.create`.
    pub action: String,
    /// The changed object, such as `user:ada`.
    pub target: String,
    /// The trace id of the request. Empty for a change by the operator.
    #[serde(default)]
    pub trace_id: String,
}

/// One page of tokens, users or audit entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Listing<T> {
    /// The entries of this page.
    pub items: Vec<T>,
    /// The `cursor` parameter for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Response of `GET /api/v1/whoami`: the identity and the permissions of a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Whoami {
    /// The cluster id.
    pub cluster: String,
    /// The tenant's name.
    pub tenant: String,
    /// The scopes that apply to all keys: `read`, `write`.
    pub scope: Vec<String>,
    /// The token's expiry time in RFC 3339. `None` for a tenant's own token.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires_at: Option<String>,
    /// `tenant`, `grant:NAME`, `token:ID` or `user:NAME`. Several matching grants are separated by commas.
    pub subject: String,
    /// The permissions.
    #[serde(flatten, serialize_with = "serialize_with_defaults")]
    pub permissions: Permissions,
}

/// Writes both fields, because the response of `whoami` also has `"admin":false` and `"rules":[]`.
fn serialize_with_defaults<S: Serializer>(permissions: &Permissions, serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(None)?;
    map.serialize_entry("admin", &permissions.admin)?;
    map.serialize_entry("rules", &permissions.rules)?;
    map.end()
}
