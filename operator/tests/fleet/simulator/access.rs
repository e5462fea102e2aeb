//! The access files of a simulated member.

use kvfleet_api::access::{AccessSettings, TlsMode};
use kvfleet_identity::{KeySet, Signer, fingerprint};
use serde_json::{Value, json};

use super::{
    certificates::file,
    state::{SimProcess, SimState},
};
use crate::objects::{JsonExt, SECRET};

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

/// Records a violation if a member rejects the signature of a token in any Secret, once a rotation of the signing key is requested.
pub fn check_tokens(state: &mut SimState) {
    if state.cluster().at("/spec/maintenance/signingKeyRotatedAt").is_null() {
        return;
    }
    let mut violations = Vec::new();
    for secret in state.all(SECRET).filter(|secret| !secret["data"]["token"].is_null()) {
        let token = file(&secret["data"], "token");
        let accepts =
            |process: &SimProcess| KeySet::from_json(process.jwks.as_bytes()).is_ok_and(|keys| keys.verify::<Value>(&token).is_ok());
        let rejecting = state.processes.values().filter(|process| !accepts(process));
        violations.extend(rejecting.map(|process| format!("{} rejects the token in {}", process.name, secret.name())));
    }
    state.violations.extend(violations);
}
