//! Verifies tokens of external issuers: Kubernetes ServiceAccount tokens and OIDC tokens.
//!
//! The key determines the algorithm, so a token cannot choose `none` or an HMAC. Keys come only from the configured set, never from the
//! token's header.

mod provider;
#[cfg(test)]
mod tests;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, errors::ErrorKind};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Maximum number of usable keys of one issuer.
const MAX_KEYS: usize = 32;
/// Maximum length of a key id in bytes.
const MAX_KEY_ID_BYTES: usize = 256;
/// Tolerated difference between the clocks of issuer and member, in seconds.
const LEEWAY_SECONDS: u64 = 60;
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
    #[error("it has no signing key for RS256 (2048 to 8192 bits), ES256 or EdDSA")]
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

/// A verified external token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExternalToken {
    /// All claims.
    pub claims: Map<String, Value>,
    /// The time from which the token must be rejected, in Unix seconds. Includes the leeway.
    pub valid_until: u64,
}

/// The public fields of a JWK.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct PublicKey {
    #[serde(skip_serializing_if = "Option::is_none")]
    kid: Option<String>,
    #[serde(flatten)]
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kty", rename_all = "UPPERCASE")]
enum Parameters {
    Rsa { n: String, e: String },
    Ec { crv: String, x: String, y: String },
    Okp { crv: String, x: String },
}

#[derive(Clone, Debug)]
struct Key {
    public: PublicKey,
    algorithm: Algorithm,
    decoding: DecodingKey,
}

impl Key {
    /// Returns `None` for a key that is malformed, is not meant for signatures, or needs an unsupported algorithm.
    fn parse(jwk: &Value) -> Option<Key> {
        let public = PublicKey::deserialize(jwk).ok()?;
        // Some issuers pad their base64, and some give the modulus a leading zero byte.
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok();
        let number = |text: &str| Some(decode(text)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let coordinate = |text: &str| decode(text).filter(|bytes| bytes.len() == 32);
        let (algorithm, name, decoding) = match &public.parameters {
            Parameters::Rsa { n, e } => {
                let n = number(n).filter(|n| (256..=1_024).contains(&n.len()))?;
                let e = number(e).filter(|e| (1..=5).contains(&e.len()))?;
                (Algorithm::RS256, "RS256", DecodingKey::from_rsa_raw_components(&n, &e))
            }
            Parameters::Ec { crv, x, y } if crv == "P-256" => {
                let point = [vec![4], coordinate(x)?, coordinate(y)?].concat();
                (Algorithm::ES256, "ES256", DecodingKey::from_ec_der(&point))
            }
            Parameters::Okp { crv, x } if crv == "Ed25519" => (Algorithm::EdDSA, "EdDSA", DecodingKey::from_ed_der(&coordinate(x)?)),
            Parameters::Ec { .. } | Parameters::Okp { .. } => return None,
        };
        let allows = |field: &str, value: &str| jwk.get(field).is_none_or(|found| found == value);
        let is_usable = allows("use", "sig") && allows("alg", name) && public.kid.as_ref().is_none_or(|kid| kid.len() <= MAX_KEY_ID_BYTES);
        is_usable.then_some(Key {
            public,
            algorithm,
            decoding,
        })
    }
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

    /// Returns a token's `iss` without verifying anything, to select the issuer's keys.
    #[must_use]
    pub fn claimed_issuer(token: &str) -> Option<String> {
        #[derive(Deserialize)]
        struct Claims {
            iss: String,
        }
        let claims: Claims = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
        Some(claims.iss)
    }

    /// Verifies a token's signature, issuer, audience and lifetime at `now`, in Unix seconds.
    ///
    /// # Errors
    /// The reason for rejecting the token.
    pub fn verify(&self, token: &str, issuer: &str, audience: &str, now: u64) -> Result<ExternalToken, ExternalTokenError> {
        use ExternalTokenError::Invalid;
        const WRONG_ALGORITHM: &str = "it must be signed with RS256, ES256 or EdDSA, as its key requires";

        provider::install();
        let header = jsonwebtoken::decode_header(token).map_err(|_| Invalid(WRONG_ALGORITHM))?;
        if header.crit.is_some() {
            return Err(Invalid("it requires unsupported extensions"));
        }
        // Try one key at most, so that a forgery costs one verification.
        let key = match self.0.as_slice() {
            [only] if header.kid.is_none() || only.public.kid.is_none() => Some(only),
            keys => keys.iter().find(|key| key.public.kid == header.kid),
        };
        let key = key.ok_or(Invalid(
            "it is signed with a key that its issuer has not published, or only just now",
        ))?;

        let mut validation = Validation::new(key.algorithm);
        validation.set_required_spec_claims(&["iss", "aud", "exp"]);
        validation.set_issuer(&[issuer]);
        validation.set_audience(&[audience]);
        // The library would read the system clock.
        validation.validate_exp = false;
        let verified = jsonwebtoken::decode::<Map<String, Value>>(token, &key.decoding, &validation);
        let claims = verified.map_err(|error| match error.kind() {
            ErrorKind::InvalidAlgorithm => Invalid(WRONG_ALGORITHM),
            ErrorKind::InvalidSignature => Invalid("its signature is wrong"),
            ErrorKind::InvalidAudience => ExternalTokenError::WrongAudience,
            ErrorKind::InvalidIssuer => Invalid("it has another issuer"),
            ErrorKind::MissingRequiredClaim(_) => Invalid("it needs the claims iss, aud and exp"),
            _ => Invalid("it is not a signed JWT"),
        })?;
        let valid_until = check_lifetime(&claims.claims, now)?;
        Ok(ExternalToken {
            claims: claims.claims,
            valid_until,
        })
    }
}

/// Checks `nbf` and `exp`, and returns the time from which the token must be rejected.
fn check_lifetime(claims: &Map<String, Value>, now: u64) -> Result<u64, ExternalTokenError> {
    use ExternalTokenError::Invalid;
    // A NumericDate may have a fraction. The cast saturates.
    let seconds = |value: &Value| value.as_f64().map(|seconds| seconds as u64);
    let expiry = claims.get("exp").and_then(seconds).ok_or(Invalid("its exp is not a number"))?;
    let not_before = claims
        .get("nbf")
        .map_or(Some(0), seconds)
        .ok_or(Invalid("its nbf is not a number"))?;
    let latest_now = now.saturating_add(LEEWAY_SECONDS);
    if not_before > latest_now {
        return Err(Invalid("it is not valid yet; check the clocks"));
    }
    if expiry > latest_now.saturating_add(MAX_LIFETIME_SECONDS) {
        return Err(Invalid("it must expire within 24 hours; request a shorter lifetime"));
    }
    Some(expiry.saturating_add(LEEWAY_SECONDS))
        .filter(|valid_until| now < *valid_until)
        .ok_or(ExternalTokenError::Expired)
}
