//! The access files of a simulated member.

use kvfleet_api::access::{AccessSettings, TlsMode};
use kvfleet_identity::{KeySet, Signer, fingerprint};
use serde_json::{Value, json};

use super::{certificates::file, state::SimProcess};

/// Whether the member's release reads the access files.
pub fn is_supported(process: &SimProcess) -> bool {
    !["0.1.0", "0.2.0"].iter().any(|old| process.version.starts_with(old))
}

pub fn mode(process: &SimProcess) -> TlsMode {
    let settings = serde_json::from_str::<AccessSettings>(&file(&process.certificates, "access.json"));
    settings.ok().filter(|_| is_supported(process)).unwrap_or_default().tls
}

/// Returns the response of `GET /admin/access`.
pub fn report(process: &SimProcess) -> Value {
    let text = |name| Some(file(&process.certificates, name)).filter(|text| !text.is_empty());
    let [settings, certificate] = ["access.json", "data.crt"].map(|name| text(name).map(|text| fingerprint(text.as_bytes())));
    let token_key = text("token.key").and_then(|key| Signer::from_pem(&key).ok());
    let keys = KeySet::from_json(process.jwks.as_bytes());
    json!({
        "tls": mode(process), "settings": settings, "certificate": certificate, "tokenKey": token_key.as_ref().map(Signer::key_id),
        "signingKeys": keys.iter().flat_map(KeySet::key_ids).collect::<Vec<_>>(),
    })
}
