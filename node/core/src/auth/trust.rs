//! The keys that a member trusts at one time. A token's `typ`, `kid` and `iss` select the one key that may verify it:
//!
//! | key | verifies |
//! |---|---|
//! | `jwks.json` | a tenant's own token, a grant's token and a join token |
//! | `token.key` | the tokens that members issue, and nothing else |
//! | an issuer in `access.json` | ServiceAccount and OIDC tokens |

use std::{collections::HashMap, sync::Arc};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::token::{Claims, JOIN_AUDIENCE, JoinClaims};
use kvfleet_identity::{ExternalKeys, ExternalTokenError, KeySet, Signer};
use serde::Deserialize;
use serde_json::Value;

use super::{
    credential::{AuthError, Credential, CredentialKind, Purpose, unix_seconds},
    external::{AcceptingIssuer, ExternalIdentity},
    files::{ClusterKeys, ExternalIssuer, Files, Settings},
    issued::{self, TokenSigner},
    key_requests::KeyRequests,
    key_status::KeyStatus,
    rejected::RejectedTokens,
};

const WRONG_CLUSTER: &str = "it belongs to another cluster";
const UNKNOWN_KEY: &str = "it is signed with a key that this cluster does not know";

/// An immutable snapshot of the access files.
pub struct Trust {
    /// The required value of `iss` in the cluster's own tokens.
    cluster: Arc<str>,
    pub(super) cluster_keys: Arc<ClusterKeys>,
    pub(super) token_key: Arc<Option<Signer>>,
    pub(super) settings: Settings,
    /// Part of the snapshot, so that no rejection outlives the keys that caused it.
    pub(super) rejected: RejectedTokens,
    /// Shared by all snapshots.
    pub(super) key_requests: Arc<KeyRequests>,
    /// Removed when this snapshot is replaced.
    status: KeyStatus,
    token_keys: Option<KeySet>,
    /// By a description of the key and its use, so that an unchanged key keeps its status across reloads.
    statuses: HashMap<String, KeyStatus>,
}

/// The unverified header fields that select a key.
#[derive(Default, Deserialize)]
struct Selector {
    typ: Option<String>,
    kid: Option<String>,
}

/// The claims of a tenant's own token or of a grant's token.
#[derive(Deserialize)]
struct TenantClaims {
    #[serde(flatten)]
    claims: Claims,
    grant: Option<String>,
    rev: Option<u64>,
}

impl Trust {
    /// Takes a snapshot of `files`, and marks the keys that only `previous` has as removed.
    pub(super) fn new(cluster: Arc<str>, files: &Files, previous: Option<&Trust>) -> Self {
        let mut trust = Trust {
            cluster,
            cluster_keys: Arc::clone(&files.cluster_keys.content),
            token_key: Arc::clone(&files.token_key.content),
            settings: files.settings(),
            token_keys: files.token_key.content.as_ref().as_ref().map(Signer::key_set),
            rejected: RejectedTokens::new(),
            key_requests: previous.map(|previous| Arc::clone(&previous.key_requests)).unwrap_or_default(),
            status: KeyStatus::default(),
            statuses: HashMap::new(),
        };
        let mut old = previous.map(|previous| previous.statuses.clone()).unwrap_or_default();
        let mut descriptions: Vec<_> = trust
            .cluster_keys
            .keys
            .key_ids()
            .filter_map(|kid| trust.describe_cluster_key(kid))
            .collect();
        descriptions.extend(trust.describe_token_key());
        for issuer in &trust.settings.issuers {
            descriptions.extend(external_keys(issuer).iter().map(|key| describe_external_key(issuer, key)));
        }
        for description in descriptions {
            let status = old.remove(&description).unwrap_or_default();
            trust.statuses.entry(description).or_insert(status);
        }
        old.values()
            .chain(previous.map(|previous| &previous.status))
            .for_each(KeyStatus::set_removed);
        trust
    }

    /// Returns the signer for new tokens, or `None` without `token.key`.
    pub fn signer(&self) -> Option<TokenSigner<'_>> {
        let signer = self.token_key.as_ref().as_ref()?;
        Some(TokenSigner {
            signer,
            cluster: &self.cluster,
        })
    }

    /// Verifies a bearer token. The caller checks [`Credential::check_current`].
    pub(super) fn verify(&self, token: &str) -> Result<Credential, AuthError> {
        let header = URL_SAFE_NO_PAD.decode(token.split('.').next().unwrap_or_default());
        let Selector { typ, kid } = serde_json::from_slice(&header.unwrap_or_default()).unwrap_or_default();
        if let Some(purpose) = typ.as_deref().and_then(Purpose::from_typ) {
            let key = self.token_keys.as_ref().zip(self.status(self.describe_token_key()));
            let (keys, status) = key.ok_or(AuthError::Invalid(UNKNOWN_KEY))?;
            return issued::verify(token, purpose, keys, status, &self.cluster).map_err(AuthError::Invalid);
        }
        let key = self.status(kid.as_deref().and_then(|kid| self.describe_cluster_key(kid)));
        if key.is_none()
            && let Some(issuer) = ExternalKeys::claimed_issuer(token).filter(|issuer| self.is_external(issuer))
        {
            return self.verify_external(token, &issuer);
        }
        let TenantClaims { claims, grant, rev } = self.cluster_keys.keys.verify(token).map_err(AuthError::Invalid)?;
        let key = key.ok_or(AuthError::Invalid(UNKNOWN_KEY))?;
        if *claims.iss != *self.cluster {
            return Err(AuthError::Invalid(WRONG_CLUSTER));
        }
        let Some((name, revision)) = grant.zip(rev) else {
            return Ok(Credential::own(claims, key));
        };
        Ok(Credential {
            valid_until: claims.exp,
            kind: CredentialKind::Grant { claims, name, revision },
            key,
        })
    }

    /// Verifies a join token, except for its expiry.
    pub(super) fn verify_join(&self, token: &str) -> Result<JoinClaims, &'static str> {
        let claims: JoinClaims = self.cluster_keys.keys.verify(token)?;
        if claims.aud != JOIN_AUDIENCE {
            return Err("it is not a join token");
        }
        if *claims.iss != *self.cluster {
            return Err(WRONG_CLUSTER);
        }
        Ok(claims)
    }

    /// Whether `iss` is that of a known issuer, or at least a URL and so no cluster id.
    fn is_external(&self, iss: &str) -> bool {
        iss.contains('/')
            || self
                .settings
                .issuers
                .iter()
                .any(|known| ExternalKeys::names_issuer(iss, &known.issuer.url))
    }

    /// Verifies the token with every entry of its issuer, because each may have grants.
    fn verify_external(&self, token: &str, iss: &str) -> Result<Credential, AuthError> {
        let now = unix_seconds();
        let all = &self.settings.issuers;
        let mut issuers = Vec::new();
        let mut first = None;
        let mut error = None;
        for known in all
            .iter()
            .filter(|known| ExternalKeys::names_issuer(iss, &known.issuer.url) && now < known.valid_until)
        {
            let issuer = &known.issuer;
            let claim = known.issuer.audience_claim.as_deref().unwrap_or("aud");
            match known.keys.verify_with_claim(token, &issuer.url, claim, &issuer.audience, now) {
                Ok(verified) => {
                    let key = self
                        .status(Some(describe_external_key(known, &verified.key)))
                        .ok_or(AuthError::Invalid(UNKNOWN_KEY))?;
                    first.get_or_insert((verified.claims, verified.valid_until.min(known.valid_until), key.clone()));
                    issuers.push(AcceptingIssuer {
                        name: issuer.name.clone(),
                        is_kubernetes: known.is_kubernetes,
                        key,
                    });
                }
                Err(ExternalTokenError::Expired) => return Err(AuthError::Expired),
                Err(rejection) => {
                    let rejection = self.reject_external(known, rejection);
                    // The missing key of one entry may still arrive, so it outweighs the wrong audience of another.
                    error = error.filter(|error| *error == AuthError::UnknownIssuerKey).or(Some(rejection));
                }
            }
        }
        let Some((claims, valid_until, key)) = first else {
            // The API server may have changed its issuer.
            if let Some(kubernetes) = all.first().filter(|known| known.is_kubernetes && error.is_none()) {
                self.key_requests.add(&kubernetes.issuer.name);
            }
            return Err(error.unwrap_or(AuthError::Invalid("its issuer is not one that this cluster trusts")));
        };
        let is_only_kubernetes = issuers.iter().all(|issuer| issuer.is_kubernetes);
        let identity = ExternalIdentity::new(issuers, &claims, self.status.clone());
        if is_only_kubernetes && identity.service_account().is_none() {
            return Err(AuthError::Invalid("its subject is not a ServiceAccount"));
        }
        Ok(Credential {
            kind: CredentialKind::External(identity),
            valid_until: Some(valid_until),
            key,
        })
    }

    /// Requests newer keys if they could help, and describes the rejection.
    fn reject_external(&self, known: &ExternalIssuer, rejection: ExternalTokenError) -> AuthError {
        if [ExternalTokenError::UNKNOWN_KEY, ExternalTokenError::WRONG_SIGNATURE].contains(&rejection) {
            self.key_requests.add(&known.issuer.name);
        }
        AuthError::Invalid(match rejection {
            ExternalTokenError::UNKNOWN_KEY => return AuthError::UnknownIssuerKey,
            ExternalTokenError::Invalid(reason) => reason,
            _ if known.is_kubernetes => "project it with the audience kvfleet/<namespace of the KvCluster>/<its name>",
            _ => "its audience is not the one that is configured for its issuer",
        })
    }

    fn status(&self, description: Option<String>) -> Option<KeyStatus> {
        self.statuses.get(&description?).cloned()
    }

    fn describe_cluster_key(&self, kid: &str) -> Option<String> {
        let key = self.cluster_keys.published.keys.iter().find(|key| key.kid == kid)?;
        Some(format!("cluster {} {kid}", key.x))
    }

    fn describe_token_key(&self) -> Option<String> {
        Some(format!("member {}", self.token_key.as_ref().as_ref()?.key_id()))
    }
}

/// Returns an issuer's usable keys.
fn external_keys(issuer: &ExternalIssuer) -> Vec<Value> {
    match issuer.keys.to_jwks().get_mut("keys").map(Value::take) {
        Some(Value::Array(keys)) => keys,
        _ => Vec::new(),
    }
}

fn describe_external_key(known: &ExternalIssuer, key: &Value) -> String {
    let issuer = &known.issuer;
    // An issuer may add `alg` to a key, which must not end the streams of its tokens.
    let key = ["kid", "n", "e", "x", "y"].map(|field| key.get(field));
    format!(
        "external {:?} {key:?}",
        (
            known.is_kubernetes,
            &issuer.name,
            &issuer.url,
            &issuer.audience,
            &issuer.audience_claim
        )
    )
}
