//! The HTTPS client for URLs that the author of a KvCluster chooses.
//!
//! It connects only to allowed hosts, follows no redirect, and bounds the size and duration of a response. No error quotes a response.

use std::{error::Error, io, net::IpAddr, time::Duration};

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::{Uri, body::Bytes};
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{
    Body, RequestBuilder, StatusCode,
    header::{ACCEPT, HOST, USER_AGENT},
};
use rustls::{CertificateError, RootCertStore};

use crate::runtime::http_client::{self, find_cause};

pub(super) const MAX_BODY_BYTES: usize = 256 * 1_024;
/// Covers one request, from name resolution to the end of the body.
const TIMEOUT: Duration = Duration::from_secs(5);
const HTTPS_PORT: u16 = 443;

#[derive(Debug, thiserror::Error)]
pub enum HttpsError {
    #[error("it is not an https URL without a user name: correct it, or set the issuer's jwks")]
    NotHttps,
    #[error("its host is not allowed: add it to the chart's oidc.allowedHosts, with its port unless that is 443, or set the issuer's jwks")]
    HostNotAllowed,
    #[error("caBundle holds no usable certificate, or a damaged one: give PEM text with `-----BEGIN CERTIFICATE-----` blocks")]
    CaBundle,
    #[error("the connection failed ({0}): check the host name, and the NetworkPolicies of the operator")]
    Connect(io::ErrorKind),
    #[error("the operator's HTTPS_PROXY cannot be used ({0}): correct it, or add the issuer's host to NO_PROXY")]
    Proxy(String),
    #[error("the server's certificate {0}")]
    Certificate(&'static str),
    #[error("the server does not speak HTTP/1.1 over TLS, or closed the connection: check the host and port")]
    Protocol,
    #[error("the server responded with a redirect ({0}), which is not followed: use the final URL, or set the issuer's jwks")]
    Redirect(u16),
    #[error("the server responded with status {0}: check the URL and the issuer's health")]
    Status(u16),
    #[error("the response is larger than {} KiB: check the URL", MAX_BODY_BYTES / 1_024)]
    TooLarge,
    #[error("there was no complete response within {} s: check the issuer, and the NetworkPolicies of the operator", TIMEOUT.as_secs())]
    Timeout,
}

pub(super) struct HttpsClient<'a> {
    roots: RootCertStore,
    /// Entries of the form `host:port`, in lower case.
    allowed_hosts: &'a [String],
}

impl<'a> HttpsClient<'a> {
    /// Creates a client that trusts only `ca_bundle`, or the public CAs without one.
    pub fn new(ca_bundle: Option<&str>, allowed_hosts: &'a [String]) -> Result<Self, HttpsError> {
        let mut roots = RootCertStore::empty();
        match ca_bundle {
            Some(bundle) => {
                let blocks = pem::parse_many(bundle).map_err(|_| HttpsError::CaBundle)?;
                let certificates = blocks.iter().filter(|block| block.tag() == "CERTIFICATE");
                roots.add_parsable_certificates(certificates.map(|block| block.contents().into()))
            }
            None => roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned()),
        };
        if roots.is_empty() {
            return Err(HttpsError::CaBundle);
        }
        Ok(HttpsClient { roots, allowed_hosts })
    }

    /// Returns the body of a response with status 200.
    pub async fn get(&self, url: &str) -> Result<Bytes, HttpsError> {
        let uri: Uri = url.parse().map_err(|_| HttpsError::NotHttps)?;
        if uri.scheme_str() != Some("https") {
            return Err(HttpsError::NotHttps);
        }
        let authority = uri.authority().filter(|authority| !authority.as_str().contains('@'));
        let authority = authority.ok_or(HttpsError::NotHttps)?;
        let host = authority.host().to_ascii_lowercase();
        let port = authority.port_u16().unwrap_or(HTTPS_PORT);
        if !self.allowed_hosts.contains(&format!("{host}:{port}")) {
            return Err(HttpsError::HostNotAllowed);
        }
        let is_proxied = uses_proxy(&uri, &host)?;
        let builder = http_client::builder(self.roots.clone());
        let builder = if is_proxied { builder } else { builder.no_proxy() };
        let client = builder.build().expect("reqwest uses the same version of rustls");
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        // reqwest has another URL parser, so it receives the checked host and port instead of `url`.
        let request = client
            .get(format!("https://{host}:{port}{}{query}", uri.path()))
            .header(HOST, authority.as_str())
            .header(ACCEPT, "application/json, application/jwk-set+json")
            .header(USER_AGENT, "kvfleet-operator");
        let response = Box::pin(send(request, is_proxied));
        tokio::time::timeout(TIMEOUT, response).await.map_err(|_| HttpsError::Timeout)?
    }
}

async fn send(request: RequestBuilder, is_proxied: bool) -> Result<Bytes, HttpsError> {
    let response = request.send().await.map_err(|error| request_error(&error, is_proxied))?;
    match response.status() {
        StatusCode::OK => {}
        status if status.is_redirection() => return Err(HttpsError::Redirect(status.as_u16())),
        status => return Err(HttpsError::Status(status.as_u16())),
    }
    match Limited::new(Body::from(response), MAX_BODY_BYTES).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(HttpsError::TooLarge),
        Err(_) => Err(HttpsError::Protocol),
    }
}

/// Returns whether the proxy of the environment applies. As in Go's HTTP client, it never applies to loopback.
fn uses_proxy(uri: &Uri, host: &str) -> Result<bool, HttpsError> {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    if is_loopback {
        return Ok(false);
    }
    match Matcher::from_env().intercept(uri) {
        Some(proxy) if proxy.uri().scheme_str() != Some("http") => Err(HttpsError::Proxy("its URL must start with http://".to_owned())),
        proxy => Ok(proxy.is_some()),
    }
}

fn request_error(error: &reqwest::Error, is_proxied: bool) -> HttpsError {
    if let Some(rustls::Error::InvalidCertificate(cause)) = find_cause(error) {
        return certificate_error(cause);
    }
    // The connector returns an I/O error for a failed TLS handshake, and private types for TCP and the tunnel.
    let cause = error.source().and_then(Error::source);
    match cause.filter(|cause| error.is_connect() && !cause.is::<io::Error>()) {
        // The tunnel's errors are fixed texts.
        Some(cause) if is_proxied => HttpsError::Proxy(cause.to_string()),
        Some(_) => {
            // A failed name resolution has no error code and no stable kind.
            let cause = find_cause::<io::Error>(error).filter(|cause| cause.raw_os_error().is_some());
            HttpsError::Connect(cause.map_or(io::ErrorKind::HostUnreachable, io::Error::kind))
        }
        None if error.is_builder() => HttpsError::NotHttps,
        None => HttpsError::Protocol,
    }
}

/// Uses fixed texts: those of rustls contain the current time and names from the server's certificate.
fn certificate_error(cause: &CertificateError) -> HttpsError {
    use CertificateError::{Expired, ExpiredContext, NotValidForName, NotValidForNameContext, NotValidYet, NotValidYetContext};
    HttpsError::Certificate(match cause {
        Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. } => "has expired or is not valid yet: renew it",
        NotValidForName | NotValidForNameContext { .. } => "is for another host: check the URL",
        _ => "is not signed by a trusted CA: set the issuer's caBundle to that CA",
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn connection_errors_name_the_step_that_failed() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let assert_fails = async |is_proxied, expected: &str| {
            let mut builder = http_client::builder(RootCertStore::empty()).no_proxy();
            if is_proxied {
                builder = builder.proxy(reqwest::Proxy::all(format!("http://{address}")).unwrap());
            }
            let request = builder.build().unwrap().get(format!("https://{address}"));
            let error = send(request, is_proxied).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        };
        assert_fails(false, "the connection failed (connection refused)").await;
        assert_fails(true, "HTTPS_PROXY cannot be used (tunnel error").await;

        let listener = socket.listen(1).unwrap();
        tokio::spawn(async move { drop(listener.accept().await) });
        assert_fails(false, "or closed the connection").await;
    }
}
