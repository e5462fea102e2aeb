//! The access files of a simulated member, and their effect on clients.

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::access::{AccessSettings, TlsMode};
use kvfleet_identity::{Certificate, KeySet, ServerCertificate, Signer, fingerprint};
use serde_json::{Value, json};

use super::{
    certificates::file,
    state::{SimProcess, SimState},
};
use crate::objects::{JsonExt, SECRET};

pub fn mode(process: &SimProcess) -> TlsMode {
    let settings = serde_json::from_str::<AccessSettings>(&file(&process.certificates, "access.json"));
    settings.unwrap_or_default().tls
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
/// Records a violation if a member would fail a client that follows its Tenant's Secret.
pub fn check_clients(state: &mut SimState) {
    if state.are_clients_down {
        return;
    }
    let mut violations = Vec::new();
    for secret in state.all(SECRET).filter(|secret| !secret["data"]["endpoint"].is_null()) {
        let urls = ["endpoint", "tlsEndpoint"].map(|key| file(&secret["data"], key));
        for url in urls.iter().filter(|url| !url.is_empty()) {
            for process in state.processes.values() {
                if let Err(error) = connect(url, &file(&secret["data"], "ca.crt"), process) {
                    violations.push(format!("{} has {url}, which fails at {}: {error}", secret.name(), process.name));
                }
            }
        }
    }
    state.violations.extend(violations);
}

fn connect(url: &str, bundle: &str, process: &SimProcess) -> Result<()> {
    let Some((host, _)) = url.strip_prefix("https://").and_then(|rest| rest.split_once(':')) else {
        ensure!(mode(process) != TlsMode::Required, "it requires TLS");
        return Ok(());
    };
    ensure!(mode(process) != TlsMode::Off, "it serves no TLS");
    let [chain, key] = ["data.crt", "data.key"].map(|name| file(&process.certificates, name));
    let certificate = ServerCertificate::from_pem(&chain, &key, "")?;
    ensure!(certificate.covers(host), "its certificate does not cover the host");
    Ok(certificate.verify(&Certificate::all_in(bundle).collect::<Vec<_>>(), Timestamp::now().as_second())?)
}
