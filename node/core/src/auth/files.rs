//! Reads the files that authentication depends on, and reloads each when it changes: `jwks.json`, `token.key` and `access.json`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use kvfleet_api::{
    access::{AccessSettings, InvalidField, Issuer, IssuerKeySet, TlsMode, check_name, file},
    token::JwkSet,
};
use kvfleet_identity::{ExternalKeys, KeySet, KeySetError, Signer, fingerprint};
use kvfleet_units::encoding::{self, EncodingError};
use tokio::time::Instant;

/// Maximum number of shards of a cluster.
const MAX_SHARDS: u32 = 16;
/// Maximum number of OIDC issuers.
const MAX_ISSUERS: usize = 32;
/// Lifetime of pushed keys. The kubelet updates the file within 90 s.
const PUSHED_KEYS_TTL: Duration = Duration::from_secs(300);

/// An error while loading one of the files.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error("cannot read the token keys at {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// The file is not a usable JWK set.
    #[error("{}, which `kvnode certs` makes, cannot be used: {source}", path.display())]
    Unusable { path: PathBuf, source: KeySetError },
    /// `token.key` or `access.json` is unusable.
    #[error("{} cannot be used: {reason}", path.display())]
    Invalid { path: PathBuf, reason: String },
}

impl KeysError {
    /// Returns the name of the setting that locates the file.
    pub fn setting(&self) -> &'static str {
        match self {
            KeysError::Read { .. } | KeysError::Encoding { .. } | KeysError::Unusable { .. } => "tokenKeys",
            KeysError::Invalid { .. } => "tlsDir",
        }
    }
}

/// The content of `jwks.json`.
pub(super) struct ClusterKeys {
    pub(super) keys: KeySet,
    pub(super) published: JwkSet,
}

/// The content of `access.json`.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) tls: TlsMode,
    pub(super) shards: u32,
    pub(super) issuers: Vec<ExternalIssuer>,
    /// `None` without the file.
    pub(super) fingerprint: Option<String>,
}

#[derive(Clone)]
pub(super) struct ExternalIssuer {
    pub(super) issuer: Issuer,
    pub(super) is_kubernetes: bool,
    pub(super) keys: ExternalKeys,
    /// The time from which its tokens are rejected, in Unix seconds.
    pub(super) valid_until: u64,
}

/// Keys from the operator that the file does not have yet.
struct PushedKeys {
    /// The entry in the file. Any change of it supersedes these keys.
    replaces: Issuer,
    keys: ExternalKeys,
    since: Instant,
}

/// The last usable content of each file.
pub(super) struct Files {
    pub(super) cluster_keys: Watched<ClusterKeys>,
    pub(super) token_key: Watched<Option<Signer>>,
    settings: Watched<Settings>,
    pushed: Vec<PushedKeys>,
}

impl Files {
    /// Loads the JWK set at `jwks`, and the optional files in `directory`.
    pub(super) fn open(jwks: &Path, directory: &Path) -> Result<Self, KeysError> {
        check_settings_not_lost(directory)?;
        Ok(Files {
            cluster_keys: Watched::open(jwks.to_owned(), read_cluster_keys)?,
            token_key: Watched::open(directory.join(file::TOKEN_KEY), read_token_key)?,
            settings: Watched::open(directory.join(file::SETTINGS), read_settings)?,
            pushed: Vec::new(),
        })
    }

    /// Reloads the files that have changed. Returns whether any new content is in use.
    pub(super) fn reload(&mut self) -> bool {
        // Once the settings exist, their loss must not turn TLS off.
        if self.settings.content.fingerprint.is_some() {
            self.settings.read = read_existing_settings;
        }
        let has_changed = [self.cluster_keys.reload(), self.token_key.reload(), self.settings.reload()].contains(&true);
        let count = self.pushed.len();
        let issuers = &self.settings.content.issuers;
        self.pushed
            .retain(|pushed| pushed.since.elapsed() < PUSHED_KEYS_TTL && issuers.iter().any(|known| known.issuer == pushed.replaces));
        has_changed || self.pushed.len() < count
    }

    /// Returns the content of `access.json`, with the pushed keys.
    pub(super) fn settings(&self) -> Settings {
        let mut settings = Settings::clone(&self.settings.content);
        for known in &mut settings.issuers {
            if let Some(pushed) = self.pushed.iter().find(|pushed| pushed.replaces == known.issuer) {
                known.keys = pushed.keys.clone();
            }
        }
        settings
    }

    /// Replaces an issuer's keys for a limited time. Returns whether they differ from those in use.
    pub(super) fn push_keys(&mut self, set: &IssuerKeySet) -> Result<bool, InvalidField> {
        let keys = ExternalKeys::from_jwks(&set.jwks).map_err(|error| InvalidField::new("/jwks", error.to_string()))?;
        let known = self
            .settings()
            .issuers
            .into_iter()
            .find(|known| known.issuer.name == set.name && known.issuer.url == set.url);
        let known =
            known.ok_or_else(|| InvalidField::new("/name", "access.json has no issuer with this name and url; add it there first"))?;
        let has_changed = known.keys.to_jwks() != keys.to_jwks();
        self.pushed.retain(|pushed| pushed.replaces != known.issuer);
        self.pushed.push(PushedKeys {
            replaces: known.issuer,
            keys,
            since: Instant::now(),
        });
        Ok(has_changed)
    }

    /// Returns the reasons why changed files are not in use.
    pub(super) fn errors(&self) -> Vec<String> {
        let errors = [&self.cluster_keys.error, &self.token_key.error, &self.settings.error];
        errors.into_iter().flatten().cloned().collect()
    }
}

/// Modification time and length of a file, used to detect changes.
type FileStamp = Option<(SystemTime, u64)>;

pub(super) struct Watched<T> {
    pub(super) content: Arc<T>,
    path: PathBuf,
    read: fn(&Path) -> Result<T, KeysError>,
    stamp: FileStamp,
    error: Option<String>,
}

impl<T> Watched<T> {
    fn open(path: PathBuf, read: fn(&Path) -> Result<T, KeysError>) -> Result<Self, KeysError> {
        let stamp = stamp(&path);
        Ok(Watched {
            content: Arc::new(read(&path)?),
            path,
            read,
            stamp,
            error: None,
        })
    }

    /// Runs inline on the async thread: the files are small and almost always cached.
    fn reload(&mut self) -> bool {
        let stamp = stamp(&self.path);
        // A failure may be transient, so read such a file again even if it has not changed.
        if stamp == self.stamp && self.error.is_none() {
            return false;
        }
        self.stamp = stamp;
        match (self.read)(&self.path) {
            Ok(content) => {
                tracing::info!(path = %self.path.display(), "an access file has changed; the new content is in use");
                self.content = Arc::new(content);
                self.error = None;
                true
            }
            Err(error) => {
                if self.error.replace(error.to_string()) != self.error {
                    tracing::error!(%error, "an access file has changed and cannot be used; the old content stays in use");
                }
                false
            }
        }
    }
}

fn stamp(path: &Path) -> FileStamp {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

fn decode(path: &Path, bytes: &[u8]) -> Result<String, KeysError> {
    encoding::decode(bytes).map_err(|problem| KeysError::Encoding {
        path: path.to_owned(),
        problem,
    })
}

/// Parses a file with `parse`, or returns `None` if it does not exist.
fn read_optional<T>(path: &Path, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<Option<T>, KeysError> {
    let parsed = match fs::read(path) {
        Ok(bytes) => encoding::decode(&bytes)
            .map_err(|problem| format!("it {problem}"))
            .and_then(|text| parse(&text))
            .map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    };
    parsed.map_err(|reason| KeysError::Invalid {
        path: path.to_owned(),
        reason,
    })
}

pub(super) fn read_cluster_keys(path: &Path) -> Result<ClusterKeys, KeysError> {
    let bytes = fs::read(path).map_err(|source| KeysError::Read {
        path: path.to_owned(),
        source,
    })?;
    let text = decode(path, &bytes)?;
    let unusable = |source| KeysError::Unusable {
        path: path.to_owned(),
        source,
    };
    Ok(ClusterKeys {
        keys: KeySet::from_json(text.as_bytes()).map_err(unusable)?,
        published: serde_json::from_str(&text).map_err(KeySetError::Parse).map_err(unusable)?,
    })
}

fn read_token_key(path: &Path) -> Result<Option<Signer>, KeysError> {
    read_optional(path, |text| Signer::from_pem(text).map_err(|error| error.to_string()))
}

fn read_settings(path: &Path) -> Result<Settings, KeysError> {
    let defaults = AccessSettings::default();
    Ok(read_optional(path, parse_settings)?.unwrap_or(Settings {
        tls: defaults.tls,
        shards: defaults.shards,
        issuers: Vec::new(),
        fingerprint: None,
    }))
}

/// Fails if `directory` has `data.crt` without `access.json`, because the default mode could be weaker than the lost one. `kvnode certs`
/// and the operator never write that certificate without the settings.
pub(crate) fn check_settings_not_lost(directory: &Path) -> Result<(), KeysError> {
    let path = directory.join(file::SETTINGS);
    if directory.join(file::DATA_CERTIFICATE).exists() && !path.exists() {
        let reason = r#"it is missing, although data.crt exists; restore it, or create it with the TLS mode, such as {"tls": "Required"}"#;
        return Err(KeysError::Invalid {
            path,
            reason: reason.to_owned(),
        });
    }
    Ok(())
}

fn read_existing_settings(path: &Path) -> Result<Settings, KeysError> {
    read_optional(path, parse_settings)?.ok_or_else(|| KeysError::Invalid {
        path: path.to_owned(),
        reason: "it has been removed; restore it, or write {} to it for the defaults".to_owned(),
    })
}

/// Parses `access.json`. The error names the field.
pub(super) fn parse_settings(text: &str) -> Result<Settings, String> {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let settings: AccessSettings = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| error.to_string())?;
    deserializer.end().map_err(|error| error.to_string())?;

    if !(1..=MAX_SHARDS).contains(&settings.shards) {
        return Err(format!("shards: must be between 1 and {MAX_SHARDS}"));
    }
    if settings.issuers.len() > MAX_ISSUERS {
        return Err(format!("issuers: at most {MAX_ISSUERS} are allowed"));
    }
    if settings.previous_kubernetes.len() > MAX_ISSUERS {
        return Err(format!("previousKubernetes: at most {MAX_ISSUERS} are allowed"));
    }

    let kubernetes = settings.kubernetes.map(|issuer| ("kubernetes".to_owned(), issuer, true));
    let oidc = settings.issuers.into_iter().enumerate();
    let oidc = oidc.map(|(index, issuer)| (format!("issuers[{index}]"), issuer, false));
    let load = |(field, issuer, is_kubernetes): (String, Issuer, bool)| {
        check_name("/name", &issuer.name).map_err(|error| format!("{field}.{error}"))?;
        if issuer.url.is_empty() || issuer.audience.is_empty() || issuer.audience_claim.as_deref() == Some("") {
            return Err(format!("{field}: url, audience and audienceClaim must not be empty"));
        }
        Ok(ExternalIssuer {
            keys: ExternalKeys::from_jwks(&issuer.jwks).map_err(|error| format!("{field}.jwks: {error}"))?,
            issuer,
            is_kubernetes,
            valid_until: u64::MAX,
        })
    };
    let mut issuers: Vec<_> = kubernetes.into_iter().chain(oidc).map(load).collect::<Result<_, String>>()?;

    // A previous Kubernetes issuer has its own URL and expiry, and uses the keys of the current one.
    for previous in settings.previous_kubernetes {
        let current = issuers.first().filter(|first| first.is_kubernetes).cloned();
        let mut known = current.ok_or("previousKubernetes: needs the keys of `kubernetes`; add that, or remove this field")?;
        known.issuer.url = previous.url;
        known.valid_until = previous.valid_until;
        issuers.push(known);
    }

    Ok(Settings {
        tls: settings.tls,
        shards: settings.shards,
        issuers,
        fingerprint: Some(fingerprint(text.as_bytes())),
    })
}
