//! Verifies tokens of external issuers: Kubernetes ServiceAccount tokens and OIDC tokens.
//!
//! The key limits the algorithm, so a token cannot choose `none` or an HMAC. Keys come only from the configured set, never from the
//! token's header.

mod key;
#[cfg(test)]
mod tests;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use self::key::Key;

/// Maximum number of usable keys of one issuer.
const MAX_KEYS: usize = 32;
/// Maximum number of keys that are tried for one token, which bounds the cost of a forgery without a key id.
const MAX_CANDIDATES: usize = 4;
/// Tolerated difference between the clocks of issuer and member, in seconds.
const LEEWAY_SECONDS: u64 = 60;
/// The same for `nbf`, as in kube-apiserver.
const NOT_BEFORE_LEEWAY_SECONDS: u64 = 300;
/// Maximum remaining lifetime of a token in seconds. An external token cannot be revoked, so it must be short-lived.
const MAX_LIFETIME_SECONDS: u64 = 24 * 3_600;

/// Error in loading an issuer's JWK set.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExternalKeysError {
    /// The value has no array `keys`.
    #[error("it is not a JWK set (RFC 7517): it needs an array `keys`")]
    NotASet,
    /// No key can verify tokens.
    #[error("it has no signing key of a supported type: RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")]
    NoUsableKey,
    /// The set has too many keys.
    #[error("it has more than {MAX_KEYS} signing keys; remove unused ones")]
    TooManyKeys,
}

/// The reason for rejecting an external token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExternalTokenError {
    /// The token is authentic, but has expired.
    Expired,
    /// The token is authentic, but for another audience.
    WrongAudience,
    /// A phrase that describes any other problem.
    Invalid(&'static str),
}

impl ExternalTokenError {
    /// No key has the token's key id. The issuer may have published it since the keys were fetched.
    pub const UNKNOWN_KEY: Self = Self::Invalid("it is signed with a key that its issuer has not published, or only just now");
    /// No key verifies the signature. The issuer may have replaced a key without changing its id.
    pub const WRONG_SIGNATURE: Self = Self::Invalid("its signature is wrong");
}

/// A verified external token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExternalToken {
    /// All claims.
    pub claims: Map<String, Value>,
    /// The time from which the token must be rejected, in Unix seconds. Includes the leeway.
    pub valid_until: u64,
    /// The key that verified it, as in [`ExternalKeys::to_jwks`].
    pub key: Value,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

/// The signing keys of one external issuer.
#[derive(Clone, Debug)]
pub struct ExternalKeys(Vec<Key>);

impl ExternalKeys {
    /// Loads the usable keys of a JWK set and ignores the others, because issuers also publish keys for encryption and other algorithms.
    ///
    /// # Errors
    /// Fails unless the set has 1 to 32 usable keys.
    pub fn from_jwks(jwks: &Value) -> Result<Self, ExternalKeysError> {
        let all = jwks.get("keys").and_then(Value::as_array).ok_or(ExternalKeysError::NotASet)?;
        let mut keys: Vec<Key> = all.iter().filter_map(Key::parse).take(MAX_KEYS + 1).collect();
        keys.sort_by(|a, b| a.public.cmp(&b.public));
        match keys.len() {
            0 => Err(ExternalKeysError::NoUsableKey),
            1..=MAX_KEYS => Ok(ExternalKeys(keys)),
            _ => Err(ExternalKeysError::TooManyKeys),
        }
    }

    /// Returns the usable keys as a JWK set with only the required public fields. Equal keys give equal JSON, in whatever order they came.
    #[must_use]
    pub fn to_jwks(&self) -> Value {
        json!({ "keys": self.0.iter().map(|key| &key.public).collect::<Vec<_>>() })
    }

    /// Returns the number of usable keys, which is never 0.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether a key allows this algorithm, such as `RS256`.
    #[must_use]
    pub fn allows(&self, algorithm: &str) -> bool {
        self.0.iter().any(|key| key.allows(algorithm))
    }

    /// Returns a token's `iss` without verifying anything, to select the issuer's keys.
    #[must_use]
    pub fn claimed_issuer(token: &str) -> Option<String> {
        #[derive(Deserialize)]
        struct Claims {
            iss: String,
        }
        decode(token.split('.').nth(1)?).map(|claims: Claims| claims.iss)
    }

    /// Whether a token's `iss` names the issuer with this URL. Google may omit the scheme.
    #[must_use]
    pub fn names_issuer(iss: &str, url: &str) -> bool {
        iss == url || (iss, url) == ("accounts.google.com", "https://accounts.google.com")
    }

    /// Verifies a token's signature, issuer, audience and lifetime at `now`, in Unix seconds.
    ///
    /// # Errors
    /// The reason for rejecting the token.
    pub fn verify(&self, token: &str, issuer: &str, audience: &str, now: u64) -> Result<ExternalToken, ExternalTokenError> {
        self.verify_with_claim(token, issuer, "aud", audience, now)
    }

    /// Like [`Self::verify`], with the audience in `audience_claim` instead of `aud`.
    ///
    /// # Errors
    /// The reason for rejecting the token.
    pub fn verify_with_claim(
        &self,
        token: &str,
        issuer: &str,
        audience_claim: &str,
        audience: &str,
        now: u64,
    ) -> Result<ExternalToken, ExternalTokenError> {
        use ExternalTokenError::Invalid;
        let (key, claims) = self.verify_signature(token)?;
        if !claims
            .get("iss")
            .and_then(Value::as_str)
            .is_some_and(|iss| Self::names_issuer(iss, issuer))
        {
            return Err(Invalid("it has another issuer"));
        }
        let missing =
            Invalid("it has no audience; set its issuer's audienceClaim to the claim that names the recipient, such as client_id");
        let audiences = claims.get(audience_claim).ok_or(missing)?;
        let audiences = audiences.as_array().map_or(std::slice::from_ref(audiences), Vec::as_slice);
        if !audiences.iter().any(|one| one == audience) {
            return Err(ExternalTokenError::WrongAudience);
        }
        Ok(ExternalToken {
            valid_until: check_lifetime(&claims, now)?,
            claims,
            key: json!(key.public),
        })
    }

    fn verify_signature(&self, token: &str) -> Result<(&Key, Map<String, Value>), ExternalTokenError> {
        use ExternalTokenError::Invalid;
        const MALFORMED: ExternalTokenError = Invalid("it is not a signed JWT");

        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let Header { alg, kid, crit } = decode(header).ok_or(MALFORMED)?;
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| MALFORMED)?;
        if crit.is_some() {
            return Err(Invalid("it requires unsupported extensions"));
        }
        let mut keys: Vec<&Key> = self.0.iter().filter(|key| kid.is_none() || key.public.kid == kid).collect();
        if keys.is_empty() {
            keys.extend(self.0.iter().filter(|key| key.public.kid.is_none()));
        }
        if keys.is_empty() {
            return Err(ExternalTokenError::UNKNOWN_KEY);
        }
        keys.retain(|key| key.allows(&alg));
        if keys.is_empty() {
            return Err(Invalid("it must be signed with an asymmetric algorithm that its key allows"));
        }
        let key = keys
            .into_iter()
            .take(MAX_CANDIDATES)
            .find(|key| key.verifies(&alg, signed.as_bytes(), &signature));
        Ok((key.ok_or(ExternalTokenError::WRONG_SIGNATURE)?, decode(claims).ok_or(MALFORMED)?))
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Checks `nbf` and `exp`, and returns the time from which the token must be rejected.
fn check_lifetime(claims: &Map<String, Value>, now: u64) -> Result<u64, ExternalTokenError> {
    use ExternalTokenError::Invalid;
    // A NumericDate may have a fraction. The cast saturates.
    let seconds = |value: &Value| value.as_f64().map(|seconds| seconds as u64);
    let expiry = claims
        .get("exp")
        .and_then(seconds)
        .ok_or(Invalid("its exp is missing or not a number"))?;
    let not_before = claims
        .get("nbf")
        .map_or(Some(0), seconds)
        .ok_or(Invalid("its nbf is not a number"))?;
    let latest_now = now.saturating_add(LEEWAY_SECONDS);
    if not_before > now.saturating_add(NOT_BEFORE_LEEWAY_SECONDS) {
        return Err(Invalid("it is not valid yet; check the clocks"));
    }
    if expiry > latest_now.saturating_add(MAX_LIFETIME_SECONDS) {
        return Err(Invalid("it must expire within 24 hours; request a shorter lifetime"));
    }
    Some(expiry.saturating_add(LEEWAY_SECONDS))
        .filter(|valid_until| now < *valid_until)
        .ok_or(ExternalTokenError::Expired)
}
