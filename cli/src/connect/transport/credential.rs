//! Obtains the token or the client certificate of the kubeconfig's user.

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use hyper::header::HeaderValue;
use k8s_openapi::jiff::Timestamp;
use rustls::sign::CertifiedKey;
use serde_json::Value;

use super::{exec, tls};
use crate::{
    connect::kubeconfig::{
        Selection, non_empty,
        schema::{User, read_pem},
    },
    error::{Error, Result},
};

/// The interval at which files are read again, so that a long command follows their rotation.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

pub struct Credential {
    pub authorization: Option<HeaderValue>,
    pub identity: Option<CertifiedKey>,
    pub expires: Option<Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CredentialSource {
    /// The values and files of the user's entry.
    Entry,
    Exec,
    /// The `oidc` provider, whose token kubectl refreshes.
    Oidc,
    /// Another `auth-provider`, or `oidc` on a machine without kubectl. A layer of the kube crate adds its token.
    Provider,
}

impl CredentialSource {
    pub fn of(user: &User) -> Self {
        match &user.provider {
            _ if user.has_authorization() => CredentialSource::Entry,
            Some(provider) if provider.name == "oidc" && exec::find_program("kubectl").is_some() => CredentialSource::Oidc,
            Some(_) => CredentialSource::Provider,
            None if user.exec.is_some() && !user.has_certificate() => CredentialSource::Exec,
            None => CredentialSource::Entry,
        }
    }

    /// Blocks on files and programs, which may wait for the user.
    pub fn fetch(self, selection: &Selection) -> Result<Credential> {
        match (self, &selection.user.exec) {
            (CredentialSource::Exec, Some(plugin)) => {
                let credential = exec::run(plugin, &selection.cluster).and_then(|(status, expires)| {
                    Ok(Credential {
                        authorization: non_empty(&status.token).map(bearer).transpose()?,
                        identity: non_empty(&status.certificate)
                            .map(|pem| tls::identity(pem, &status.key))
                            .transpose()?,
                        expires,
                    })
                });
                credential.map_err(|error| error.context(format_args!("credential plugin {}", plugin.command)))
            }
            (CredentialSource::Oidc, _) => {
                let (token, expires) = oidc_token(selection)?;
                Ok(Credential {
                    authorization: Some(bearer(&token)?),
                    identity: identity_of(&selection.user)?,
                    expires: Some(expires),
                })
            }
            _ => Ok(Credential {
                authorization: authorization_of(&selection.user)?,
                identity: identity_of(&selection.user)?,
                expires: Some(Timestamp::now() + RELOAD_INTERVAL),
            }),
        }
    }
}

/// A readable `tokenFile` takes precedence over `token`.
fn authorization_of(user: &User) -> Result<Option<HeaderValue>> {
    match (non_empty(&user.token_file).map(std::fs::read_to_string), non_empty(&user.token)) {
        (Some(Ok(token)), _) if !token.trim().is_empty() => bearer(&token).map(Some),
        (_, Some(token)) => bearer(token).map(Some),
        (Some(Ok(_)), None) => Err(Error::usage(format!(
            "tokenFile {} is empty; write the token to it",
            user.token_file
        ))),
        // The path is not quoted, because it may be the token itself.
        (Some(Err(error)), None) => Err(Error::usage(format!("cannot read the user's tokenFile: {error}"))),
        (None, None) => Ok(non_empty(&user.username).and_then(|name| basic(name, &user.password))),
    }
}

fn identity_of(user: &User) -> Result<Option<CertifiedKey>> {
    let Some(certificate) = read_pem("client-certificate", &user.certificate_data, &user.certificate_file)? else {
        return Ok(None);
    };
    let key = read_pem("client-key", &user.key_data, &user.key_file)?;
    let key = key.ok_or_else(|| Error::usage("the client certificate has no key; set client-key or client-key-data"))?;
    tls::identity(&certificate, &key).map(Some)
}

fn bearer(token: &str) -> Result<HeaderValue> {
    sensitive(&format!("Bearer {}", token.trim())).ok_or_else(|| Error::usage("the token must be one line without control characters"))
}

pub fn basic(user: &str, password: &str) -> Option<HeaderValue> {
    sensitive(&format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
}

fn sensitive(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(text.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// kubectl refreshes a token in its last 10 s, so this must be less.
const OIDC_EXPIRY_MARGIN_SECONDS: f64 = 5.0;

/// Returns a valid ID token of `auth-provider: oidc`, and the time to replace it.
///
/// An issuer may accept a refresh token only once, so its successor has to be stored in the kubeconfig. kubectl owns that file and its
/// lock, and therefore does the refresh.
fn oidc_token(selection: &Selection) -> Result<(String, Timestamp)> {
    if let Some(token) = valid_oidc_token(&selection.user) {
        return Ok(token);
    }
    let mut kubectl = Command::new("kubectl");
    kubectl
        .args(["get", "--raw=/version", "--request-timeout=30s"])
        .args(&selection.kubectl_arguments);
    // The request itself may fail after the refresh.
    let output = kubectl.stdin(Stdio::null()).output();
    let output = output.map_err(|error| Error::usage(format!("cannot run kubectl to refresh the OIDC token: {error}")))?;
    valid_oidc_token(&selection.stored_user()?).ok_or_else(|| {
        // The issuer's response, which kubectl prints, may quote the refresh token.
        let remedy = "log in again, or run `kubectl version` to see the cause";
        Error::usage(format!(
            "the OIDC id-token has expired, and kubectl did not refresh it ({}); {remedy}",
            output.status
        ))
    })
}

fn valid_oidc_token(user: &User) -> Option<(String, Timestamp)> {
    let token = user.provider.as_ref()?.config.get("id-token")?.clone()?;
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
    let expires = Timestamp::from_second((claims.get("exp")?.as_f64()? - OIDC_EXPIRY_MARGIN_SECONDS) as i64).unwrap_or(Timestamp::MAX);
    (expires > Timestamp::now()).then_some((token, expires))
}
