//! Token claims and keys. A token is a JWT (RFC 7519) signed with Ed25519 (`alg: EdDSA`, RFC 8037). The operator signs tokens, and every
//! member verifies them with the public keys of a JWK set (RFC 7517).

use serde::{Deserialize, Serialize};

/// The header of a token. Fields are serialized in this order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Always `EdDSA`.
    pub alg: String,
    /// Always `JWT`.
    pub typ: String,
    /// Names the signing key.
    pub kid: String,
}

/// The claims of a tenant's token. Fields are serialized in this order, so equal inputs give equal bytes.
///
/// The operator sets no `exp`, so that tokens do not expire while it is down. A token is valid as long as its credential generation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The cluster id.
    pub iss: String,
    /// The tenant's name.
    pub sub: String,
    /// The tenant's id. A later tenant with the same name has a different id.
    pub tid: u32,
    /// Space-separated scopes: `read`, `write`.
    pub scope: String,
    /// The credential generation.
    pub r#gen: u64,
    /// Issue time in Unix seconds, from the replicated configuration.
    pub iat: u64,
    /// Expiry time in Unix seconds. `None` for a tenant's own token.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub exp: Option<u64>,
    /// The shard that holds the tenant, and within which `tid` is unique. Omitted for shard 0.
    #[serde(skip_serializing_if = "is_first_shard", default)]
    pub shard: u32,
}

fn is_first_shard(shard: &u32) -> bool {
    *shard == 0
}

/// The claims of a join token, which admits one new member to a group. Fields are serialized in this order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinClaims {
    /// The cluster id.
    pub iss: String,
    /// Always [`JOIN_AUDIENCE`], so that tenant tokens and join tokens cannot be used for each other's purpose.
    pub aud: String,
    /// A random token id. The group records which member joined with it, so the token works only once.
    #[serde(with = "crate::admin::id_string")]
    pub jti: u64,
    /// Issue time in Unix seconds.
    pub iat: u64,
    /// Expiry time in Unix seconds.
    pub exp: u64,
}

/// The value of [`JoinClaims::aud`].
pub const JOIN_AUDIENCE: &str = "kvfleet-join";

/// A set of public keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JwkSet {
    /// The keys. A member accepts any of them, selected by `kid`.
    pub keys: Vec<Jwk>,
}

/// One Ed25519 public key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jwk {
    /// Always `OKP`.
    pub kty: String,
    /// Always `Ed25519`.
    pub crv: String,
    /// The key id.
    pub kid: String,
    /// The public key, base64url without padding.
    pub x: String,
}
