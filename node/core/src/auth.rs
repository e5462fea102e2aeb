//! Authentication on the data port: verifies a bearer token against the keys on disk, and returns its [`Credential`].
//!
//! Whether a credential still gives access depends on the replicated state (a tenant may be suspended, or a token revoked), so `app`
//! decides that for every request.

mod credential;
mod external;
mod files;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod grant_password;
mod issued;
mod key_requests;
mod key_status;
mod last_token;
mod password;
mod rejected;
#[cfg(test)]
pub(crate) mod tests;
mod trust;

use std::{
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};

use arc_swap::ArcSwap;
use axum::http::{HeaderMap, HeaderValue, header};
use files::Files;
use grant_password::GrantPassword;
use kvfleet_api::{
    access::{AccessReport, InvalidField, IssuerKeySet, TlsMode},
    token::JoinClaims,
};
use kvfleet_identity::ClusterId;
use quick_cache::{Weighter, sync::Cache};
use tokio::time::Instant;

use crate::{locked::Locked, state::accounts::TokenHash};

pub use credential::{AuthError, CachedRow, ClaimedTenant, Credential, CredentialKind, IssuedToken, Purpose, unix_seconds};
pub use files::KeysError;
pub(crate) use files::check_settings_not_lost;
pub use issued::{SignedPair, TokenSigner, TokenTemplate, hash_token, random_u128, random_uuid};
pub use last_token::LastToken;
pub(crate) use password::is_supported_hash;
pub use password::{HasherBusy, Lane, PasswordHasher};
pub use trust::Trust;

/// Poll interval of the files. A new key is trusted, and a removed one rejected, within this time.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum time for which a request waits for the operator to deliver its token's key, and the interval between its checks.
const KEY_WAIT: Duration = Duration::from_secs(4);
const KEY_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum token length. Tokens that kvfleet issues are under 700 bytes, but an OIDC token may list many groups.
const MAX_TOKEN_BYTES: usize = 16 << 10;

/// Memory limit of the cache of verified tokens, enough for about 20,000.
const CACHE_BYTES: u64 = 16 << 20;

/// Verifies tokens. Cheap to clone.
#[derive(Clone)]
pub struct Authenticator {
    inner: Arc<Inner>,
}

struct Inner {
    cluster: Arc<str>,
    files: Locked<Files>,
    trust: ArcSwap<Trust>,
    /// The tokens themselves are not stored.
    verified: Cache<TokenHash, Arc<Credential>, CredentialBytes>,
}

#[derive(Clone)]
struct CredentialBytes;

impl Weighter<TokenHash, Arc<Credential>> for CredentialBytes {
    fn weight(&self, _: &TokenHash, credential: &Arc<Credential>) -> u64 {
        credential.bytes()
    }
}

impl Authenticator {
    /// Loads the JWK set at `jwks`, and `token.key` and `access.json` in `tls_dir` if they exist. Reloads each whenever it changes.
    /// Requires a Tokio runtime.
    ///
    /// # Errors
    /// Fails if a file is unusable now. If it becomes unusable later, the error is logged and its last valid content stays in use.
    pub fn open(jwks: &Path, tls_dir: &Path, cluster: ClusterId) -> Result<Self, KeysError> {
        let files = Files::open(jwks, tls_dir)?;
        let cluster = Arc::<str>::from(cluster.to_string());
        let inner = Arc::new(Inner {
            trust: ArcSwap::from_pointee(Trust::new(Arc::clone(&cluster), &files, None)),
            cluster,
            files: Locked::new(files),
            verified: Cache::with_weighter(8_192, CACHE_BYTES, CredentialBytes),
        });
        tokio::spawn(watch_files(Arc::downgrade(&inner)));
        Ok(Authenticator { inner })
    }

    /// Returns the id of the cluster whose tokens are accepted.
    pub fn cluster(&self) -> &str {
        &self.inner.cluster
    }

    /// Returns the keys in use.
    pub fn trust(&self) -> Arc<Trust> {
        self.inner.trust.load_full()
    }

    /// Returns the TLS mode in `access.json`.
    pub fn tls_mode(&self) -> TlsMode {
        self.inner.trust.load().settings.tls
    }

    /// Returns the number of shards in `access.json`.
    pub fn shards(&self) -> u32 {
        self.inner.trust.load().settings.shards
    }

    /// Whether `access.json` has been loaded. Without it, its settings have their defaults.
    pub fn has_settings(&self) -> bool {
        self.inner.trust.load().settings.fingerprint.is_some()
    }

    /// Returns the names of the OIDC issuers in `access.json`.
    pub fn issuer_names(&self) -> Vec<String> {
        let trust = self.inner.trust.load();
        let oidc = trust.settings.issuers.iter().filter(|known| !known.is_kubernetes);
        oidc.map(|known| known.issuer.name.clone()).collect()
    }

    /// Reloads the files that have changed, and describes those in use. The data port's certificate is not among them.
    pub fn report(&self) -> AccessReport {
        let mut report = AccessReport::default();
        report.errors = self.inner.reload();
        let trust = self.inner.trust.load();
        report.tls = trust.settings.tls;
        report.settings.clone_from(&trust.settings.fingerprint);
        report.token_key = trust.token_key.as_ref().as_ref().map(|signer| signer.key_id().to_owned());
        report.signing_keys = trust.cluster_keys.keys.key_ids().map(str::to_owned).collect();
        report
    }

    /// Verifies the request's token.
    pub fn authenticate(&self, headers: &HeaderMap) -> Result<Arc<Credential>, AuthError> {
        self.verify_token(bearer_token(authorization_header(headers)?)?)
    }

    fn verify_token(&self, token: &str) -> Result<Arc<Credential>, AuthError> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(AuthError::Invalid(
                "it exceeds 16 KiB; have its issuer include fewer claims or groups",
            ));
        }
        let hash = hash_token(token);
        let credential = match self.inner.verified.get(&hash) {
            Some(credential) if !credential.is_outdated() => credential,
            _ => {
                let trust = self.inner.trust.load();
                let credential = Arc::new(trust.rejected.check(hash, || trust.verify(token))?);
                self.inner.verified.insert(hash, Arc::clone(&credential));
                credential
            }
        };
        credential.check_current()?;
        Ok(credential)
    }

    /// Like [`Authenticator::authenticate`], but the token may also be a password. `named` is the tenant that the request names.
    pub fn authenticate_for(&self, headers: &HeaderMap, named: Option<&str>) -> Result<Arc<Credential>, AuthError> {
        let token = bearer_token(authorization_header(headers)?)?;
        if !kvfleet_identity::password::is_candidate(token) {
            return self.verify_token(token);
        }
        let password = GrantPassword::new(token, named).ok_or(AuthError::WrongPassword)?;
        Ok(Arc::new(Credential::from_password(password)))
    }

    /// Like [`Authenticator::authenticate_for`], but faster if the request repeats the `last` token of its connection.
    pub fn authenticate_with(&self, headers: &HeaderMap, named: Option<&str>, last: &LastToken) -> Result<Arc<Credential>, AuthError> {
        let header = authorization_header(headers)?.as_bytes();
        let has_same_tenant = |known: &Arc<Credential>| known.password().is_none_or(|password| password.is_for(named));
        match last.get(header).filter(has_same_tenant) {
            Some(known) if !known.is_outdated() && known.check_current().is_ok() => Ok(known),
            _ => self
                .authenticate_for(headers, named)
                .inspect(|credential| last.set(header, credential)),
        }
    }

    /// Waits while the request's token fails with [`AuthError::UnknownIssuerKey`], if the operator may deliver the key.
    pub async fn wait_for_key(&self, headers: &HeaderMap, deadline: Instant) {
        let requests = Arc::clone(&self.trust().key_requests);
        let Some(_permit) = requests.try_wait() else { return };
        let deadline = deadline.min(Instant::now() + KEY_WAIT);
        while Instant::now() < deadline && matches!(self.authenticate(headers), Err(AuthError::UnknownIssuerKey)) {
            tokio::time::sleep(KEY_CHECK_INTERVAL).await;
        }
    }

    /// Returns the names of the issuers whose keys did not verify a recent token.
    pub fn outdated_issuers(&self) -> Vec<String> {
        self.inner.trust.load().key_requests.poll()
    }

    /// Uses newer keys of an issuer than `access.json` has.
    ///
    /// # Errors
    /// Fails if the file has no such issuer, or the keys are unusable.
    pub fn push_keys(&self, keys: &IssuerKeySet) -> Result<(), InvalidField> {
        let mut files = self.inner.files.lock();
        if files.push_keys(keys)? {
            tracing::info!(issuer = keys.name, "received new keys of an issuer");
            self.inner.publish(&files);
        }
        self.inner.trust.load().key_requests.remove(&keys.name);
        Ok(())
    }

    /// Verifies a join token, including its expiry, and returns its claims. The error is a message for the user.
    pub fn verify_join_token(&self, token: &str) -> Result<JoinClaims, String> {
        let claims = self.inner.trust.load().verify_join(token).map_err(|reason| {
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

impl Inner {
    /// Reloads the files that have changed, and returns the reasons why some are not in use.
    fn reload(&self) -> Vec<String> {
        let mut files = self.files.lock();
        if files.reload() {
            self.publish(&files);
        }
        files.errors()
    }

    fn publish(&self, files: &Files) {
        let trust = Trust::new(Arc::clone(&self.cluster), files, Some(&self.trust.load()));
        let tls = trust.settings.tls;
        let previous = self.trust.swap(Arc::new(trust)).settings.tls;
        if tls != previous {
            tracing::warn!(?tls, ?previous, "the TLS mode of the data port has changed");
        }
    }
}

/// Returns the request's only `Authorization` header.
fn authorization_header(headers: &HeaderMap) -> Result<&HeaderValue, AuthError> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next().ok_or(AuthError::Missing)?;
    if values.next().is_some() {
        return Err(AuthError::Invalid("there is more than one Authorization header"));
    }
    Ok(value)
}

/// Extracts the token. The scheme is case-insensitive (RFC 9110, 11.1).
fn bearer_token(value: &HeaderValue) -> Result<&str, AuthError> {
    let value = value.to_str().map_err(|_| AuthError::Invalid("the header is not ASCII text"))?;
    let (scheme, token) = value.split_once(' ').unwrap_or((value, ""));
    let token = token.trim();
    match (scheme.eq_ignore_ascii_case("bearer"), token.is_empty()) {
        (true, false) => Ok(token),
        (true, true) => Err(AuthError::Missing),
        (false, _) => Err(AuthError::Invalid("the scheme must be Bearer")),
    }
}

/// Polls the files until the authenticator is dropped.
async fn watch_files(inner: Weak<Inner>) {
    let mut ticks = tokio::time::interval(FILE_POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        inner.reload();
    }
}
