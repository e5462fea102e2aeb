//! The token of `auth-provider: oidc`.
//!
//! An issuer may accept a refresh token only once, so its successor has to be stored in the kubeconfig. kubectl owns that file and its
//! lock, and therefore does the refresh.

use std::process::{Command, Stdio};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::exec::find_program;
use crate::{
    connect::kubeconfig::{Selection, schema::User},
    error::{Error, Result},
};

/// kubectl refreshes a token in its last 10 s, so this must be less.
const EXPIRY_MARGIN_SECONDS: f64 = 5.0;

pub fn has_kubectl() -> bool {
    find_program("kubectl").is_some()
}

/// Returns a valid ID token, and the time to replace it.
pub fn id_token(selection: &Selection) -> Result<(String, Timestamp)> {
    if let Some(token) = valid_token(&selection.user) {
        return Ok(token);
    }
    let mut kubectl = Command::new("kubectl");
    kubectl
        .args(["get", "--raw=/version", "--request-timeout=30s"])
        .args(&selection.kubectl_arguments);
    // The request itself may fail after the refresh.
    let output = kubectl.stdin(Stdio::null()).output();
    let output = output.map_err(|error| Error::usage(format!("cannot run kubectl to refresh the OIDC token: {error}")))?;
    valid_token(&selection.stored_user()?).ok_or_else(|| {
        // The issuer's response, which kubectl prints, may quote the refresh token.
        let remedy = "log in again, or run `kubectl version` to see the cause";
        Error::usage(format!(
            "the OIDC id-token has expired, and kubectl did not refresh it ({}); {remedy}",
            output.status
        ))
    })
}

fn valid_token(user: &User) -> Option<(String, Timestamp)> {
    let token = user.provider.as_ref()?.config.get("id-token")?.clone()?;
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
    let expires = Timestamp::from_second((claims.get("exp")?.as_f64()? - EXPIRY_MARGIN_SECONDS) as i64).unwrap_or(Timestamp::MAX);
    (expires > Timestamp::now()).then_some((token, expires))
}
