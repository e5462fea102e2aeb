//! Finds an issuer's keys by OpenID Connect discovery, or asks the API server for those of Kubernetes.
//!
//! Errors end up in status, which more people can read than the issuer's responses. They never quote a response.

use hyper::Request;
use kube::Client;
use kvfleet_identity::{ExternalKeys, ExternalKeysError};
use serde::Deserialize;
use serde_json::Value;

use super::https::{HttpsClient, HttpsError};

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const KUBERNETES_KEYS_PATH: &str = "/openid/v1/jwks";
/// Bounds one issuer's keys, so that those of all issuers fit into the members' Secret.
const MAX_JWKS_BYTES: usize = 32 * 1_024;

/// An issuer's `iss` and its usable keys. Equal keys give equal values.
#[derive(Clone, Debug, PartialEq)]
pub struct IssuerKeys {
    pub url: String,
    pub jwks: Value,
}

#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("{0}")]
    Client(HttpsError),
    #[error("cannot fetch the discovery document from url: {0}")]
    Discovery(HttpsError),
    #[error("{DISCOVERY_PATH} is not a JSON object with issuer and jwks_uri: check url")]
    NotDiscovery,
    #[error("the discovery document names another issuer: set url to exactly its issuer, including any trailing slash")]
    WrongIssuer,
    #[error("cannot fetch the jwks_uri of the discovery document: {0}")]
    KeysRequest(HttpsError),
    #[error("the key set is unusable: {0}")]
    Keys(ExternalKeysError),
    #[error("the signing keys take more than {} KiB: remove unused ones", MAX_JWKS_BYTES / 1_024)]
    KeysTooLarge,
    #[error("the API server denies {0}: bind the ClusterRole system:service-account-issuer-discovery to the operator's ServiceAccount")]
    Forbidden(&'static str),
    #[error("the API server does not serve {0}: its --service-account-issuer must be an https URL")]
    NotServed(&'static str),
    #[error("the request for {0} failed: check the API server's health")]
    ApiServer(&'static str),
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

/// Fetches the keys of the issuer at `url`. `allowed_hosts` has entries of the form `host:port`.
pub async fn oidc(url: &str, ca_bundle: Option<&str>, allowed_hosts: &[String]) -> Result<IssuerKeys, FetchError> {
    let client = HttpsClient::new(ca_bundle, allowed_hosts).map_err(FetchError::Client)?;
    let document = client.get(&format!("{}{DISCOVERY_PATH}", url.trim_end_matches('/'))).await;
    let discovery = parse_discovery(&document.map_err(FetchError::Discovery)?)?;
    if discovery.issuer != url {
        return Err(FetchError::WrongIssuer);
    }
    let jwks = client.get(&discovery.jwks_uri).await.map_err(FetchError::KeysRequest)?;
    parse_keys(url, &jwks)
}

/// Fetches the issuer and keys of ServiceAccount tokens. The document's `jwks_uri` is ignored: it often names an address that pods cannot
/// reach, and must not receive the operator's credentials.
pub async fn kubernetes(client: &Client) -> Result<IssuerKeys, FetchError> {
    let discovery = parse_discovery(api_server_get(client, DISCOVERY_PATH).await?.as_bytes())?;
    parse_keys(&discovery.issuer, api_server_get(client, KUBERNETES_KEYS_PATH).await?.as_bytes())
}

/// Parses a JWK set, and keeps only the usable keys and their public fields.
pub fn parse_keys(url: &str, text: &[u8]) -> Result<IssuerKeys, FetchError> {
    let value = serde_json::from_slice(without_bom(text)).unwrap_or_default();
    let jwks = ExternalKeys::from_jwks(&value).map_err(FetchError::Keys)?.to_jwks();
    if jwks.to_string().len() > MAX_JWKS_BYTES {
        return Err(FetchError::KeysTooLarge);
    }
    Ok(IssuerKeys { url: url.to_owned(), jwks })
}

fn parse_discovery(text: &[u8]) -> Result<Discovery, FetchError> {
    serde_json::from_slice(without_bom(text)).map_err(|_| FetchError::NotDiscovery)
}

fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

async fn api_server_get(client: &Client, path: &'static str) -> Result<String, FetchError> {
    let request = Request::get(path).body(Vec::new()).expect("the paths are valid");
    client.request_text(request).await.map_err(|error| match error {
        kube::Error::Api(status) if status.code == 403 => FetchError::Forbidden(path),
        kube::Error::Api(status) if status.code == 404 => FetchError::NotServed(path),
        _ => FetchError::ApiServer(path),
    })
}
