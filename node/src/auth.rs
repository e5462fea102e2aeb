//! Authentication on the data port: verifies the bearer token against a JWK set on disk and returns its [`Claims`].
//!
//! Only the validity of the signature is cached. Whether the claims still give access depends on the replicated configuration (a tenant may
//! be suspended or get new credentials), so `app` decides that for every request.

mod jwt;
mod keys;
#[cfg(test)]
pub(crate) mod tests;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use arc_swap::ArcSwap;
use axum::http::{HeaderMap, header};
pub use keys::KeysError;
use kvfleet_api::token::{Claims, JoinClaims};
use kvfleet_identity::{ClusterId, KeySet};
use quick_cache::sync::Cache;

/// Poll interval of the key file. A new key is trusted, and a removed one rejected, within this time.
const JWKS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum token length. Tokens that kvfleet issues are under 400 bytes.
const MAX_TOKEN_BYTES: usize = 4 << 10;

/// Number of verified tokens to cache. A tenant uses one at a time, so this serves thousands of tenants in about 2 MiB.
const CACHE_CAPACITY: usize = 8_192;

/// The reason that a request could not be authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    #[error("send the tenant's token as `Authorization: Bearer <token>`")]
    Missing,
    /// The token is malformed or was not signed by this cluster.
    #[error("the token is not accepted: {0}")]
    Invalid(&'static str),
    #[error("the token has expired; get a new one")]
    Expired,
}

/// Verifies tokens. Cheap to clone.
#[derive(Clone)]
pub struct Authenticator {
    inner: Arc<Inner>,
}

struct Inner {
    /// The required value of `iss`.
    cluster: String,
    path: PathBuf,
    trusted: ArcSwap<TrustedKeys>,
}

struct TrustedKeys {
    keys: KeySet,
    /// Claims of the tokens verified with these keys, by SHA-256 of the token. The tokens themselves are not stored.
    verified: Cache<Digest, Arc<Claims>>,
}

type Digest = [u8; 32];

impl TrustedKeys {
    /// Starts with an empty cache, so that tokens of removed keys are rejected.
    fn new(keys: KeySet) -> Self {
        let verified = Cache::new(CACHE_CAPACITY);
        TrustedKeys { keys, verified }
    }
}

impl Authenticator {
    /// Loads the JWK set at `path` and reloads it whenever it changes. Requires a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the file is unusable now. If it becomes unusable later, the error is logged and the last valid keys stay in use.
    pub fn open(path: &Path, cluster: ClusterId) -> Result<Self, KeysError> {
        let (stamp, keys) = (keys::stamp(path), keys::read(path)?);
        let inner = Arc::new(Inner {
            cluster: cluster.to_string(),
            path: path.to_owned(),
            trusted: ArcSwap::from_pointee(TrustedKeys::new(keys)),
        });
        tokio::spawn(watch_keys(Arc::downgrade(&inner), stamp));
        Ok(Authenticator { inner })
    }

    /// Returns the id of the cluster whose tokens are accepted.
    pub fn cluster(&self) -> &str {
        &self.inner.cluster
    }

    /// Verifies the request's token and returns its claims.
    pub fn authenticate(&self, headers: &HeaderMap) -> Result<Arc<Claims>, AuthError> {
        let token = bearer_token(headers)?;
        if token.len() > MAX_TOKEN_BYTES {
            return Err(AuthError::Invalid("it is too long"));
        }
        let trusted = self.inner.trusted.load();
        let mut digest = Digest::default();
        digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, token.as_bytes()).as_ref());
        let claims = match trusted.verified.get(&digest) {
            Some(claims) => claims,
            None => {
                let claims = Arc::new(jwt::verify(token, &trusted.keys, &self.inner.cluster).map_err(AuthError::Invalid)?);
                trusted.verified.insert(digest, Arc::clone(&claims));
                claims
            }
        };
        match claims.exp {
            Some(expiry) if expiry <= unix_seconds() => Err(AuthError::Expired),
            _ => Ok(claims),
        }
    }
}

impl Authenticator {
    /// Verifies a join token, including its expiry, and returns its claims. The error is a message for the user.
    pub fn verify_join_token(&self, token: &str) -> Result<JoinClaims, String> {
        let trusted = self.inner.trusted.load();
        let claims = jwt::verify_join(token, &trusted.keys, &self.inner.cluster).map_err(|reason| {
            format!("the join token is invalid: {reason}; make one with `kvnode join-token` and this cluster's signing key")
        })?;
        if claims.exp <= unix_seconds() {
            return Err(format!(
                "the join token has expired, at Unix second {}; make a new one with `kvnode join-token`",
                claims.exp
            ));
        }
        Ok(claims)
    }
}

/// Extracts the token from the request's only `Authorization` header. The scheme is case-insensitive (RFC 9110, 11.1).
fn bearer_token(headers: &HeaderMap) -> Result<&str, AuthError> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next().ok_or(AuthError::Missing)?;
    if values.next().is_some() {
        return Err(AuthError::Invalid("there is more than one Authorization header"));
    }
    let value = value.to_str().map_err(|_| AuthError::Invalid("the header is not ASCII text"))?;
    let (scheme, token) = value.split_once(' ').unwrap_or((value, ""));
    let token = token.trim();
    match (scheme.eq_ignore_ascii_case("bearer"), token.is_empty()) {
        (true, false) => Ok(token),
        (true, true) => Err(AuthError::Missing),
        (false, _) => Err(AuthError::Invalid("the scheme must be Bearer")),
    }
}

fn unix_seconds() -> u64 {
    // With a clock before 1970, no token expires.
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}

/// Reloads the key file when it changes, until the authenticator is dropped.
async fn watch_keys(inner: Weak<Inner>, mut last_stamp: keys::FileStamp) {
    let mut ticks = tokio::time::interval(JWKS_POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let stamp = keys::stamp(&inner.path);
        if stamp == last_stamp {
            continue;
        }
        last_stamp = stamp;
        match keys::read(&inner.path) {
            Ok(keys) => {
                tracing::info!(path = %inner.path.display(), keys = keys.count(), "the token keys have changed; the new ones are in use");
                inner.trusted.store(Arc::new(TrustedKeys::new(keys)));
            }
            Err(error) => tracing::error!(%error, "the token keys have changed and cannot be used; the old ones stay in use"),
        }
    }
}
