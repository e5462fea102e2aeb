//! A minimal HTTPS client for URLs that the author of a KvCluster chooses.
//!
//! It connects only to allowed hosts, follows no redirect, and bounds the size and duration of a response. No error quotes a response.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::{
    Request, StatusCode, Uri,
    body::Bytes,
    header::{ACCEPT, HOST, USER_AGENT},
};
use hyper_util::{
    client::{
        legacy::connect::{HttpConnector, proxy::Tunnel},
        proxy::matcher::Matcher,
    },
    rt::TokioIo,
};
use rustls::{
    CertificateError, ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::Service;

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
    #[error("caBundle holds no usable certificate: give PEM text with `-----BEGIN CERTIFICATE-----` blocks")]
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
    connector: TlsConnector,
    /// Entries of the form `host:port`, in lower case.
    allowed_hosts: &'a [String],
}

impl<'a> HttpsClient<'a> {
    /// Creates a client that trusts only `ca_bundle`, or the public CAs without one.
    pub fn new(ca_bundle: Option<&str>, allowed_hosts: &'a [String]) -> Result<Self, HttpsError> {
        let mut roots = RootCertStore::empty();
        match ca_bundle {
            Some(pem) => {
                // Editors and YAML add byte order marks and indentation, which the parser rejects.
                let lines: Vec<_> = pem.lines().map(|line| line.trim_start_matches('\u{feff}').trim()).collect();
                roots.add_parsable_certificates(CertificateDer::pem_slice_iter(lines.join("\n").as_bytes()).map_while(Result::ok))
            }
            None => roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned()),
        };
        if roots.is_empty() {
            return Err(HttpsError::CaBundle);
        }
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(HttpsClient {
            connector: Arc::new(config).into(),
            allowed_hosts,
        })
    }

    /// Returns the body of a response with status 200.
    pub async fn get(&self, url: &str) -> Result<Bytes, HttpsError> {
        let uri: Uri = url.parse().map_err(|_| HttpsError::NotHttps)?;
        let authority = uri.authority().filter(|authority| !authority.as_str().contains('@'));
        let authority = authority
            .filter(|_| uri.scheme_str() == Some("https"))
            .ok_or(HttpsError::NotHttps)?;
        let (host, port) = (authority.host().to_ascii_lowercase(), authority.port_u16().unwrap_or(HTTPS_PORT));
        if !self.allowed_hosts.contains(&format!("{host}:{port}")) {
            return Err(HttpsError::HostNotAllowed);
        }
        let path = uri
            .query()
            .map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
        let request = Request::get(path)
            .header(HOST, authority.as_str())
            .header(ACCEPT, "application/json, application/jwk-set+json")
            .header(USER_AGENT, "kvfleet-operator")
            .body(Empty::new())
            .map_err(|_| HttpsError::NotHttps)?;
        let response = Box::pin(self.send(&uri, host.trim_matches(['[', ']']), port, request));
        tokio::time::timeout(TIMEOUT, response).await.map_err(|_| HttpsError::Timeout)?
    }

    async fn send(&self, uri: &Uri, host: &str, port: u16, request: Request<Empty<Bytes>>) -> Result<Bytes, HttpsError> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| HttpsError::NotHttps)?;
        let stream = connect(uri, host, port).await?;
        let stream = self.connector.connect(name, stream).await.map_err(handshake_error)?;
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(|_| HttpsError::Protocol)?;
        let response = async move {
            let response = sender.send_request(request).await.map_err(|_| HttpsError::Protocol)?;
            match response.status() {
                StatusCode::OK => {}
                status if status.is_redirection() => return Err(HttpsError::Redirect(status.as_u16())),
                status => return Err(HttpsError::Status(status.as_u16())),
            }
            match Limited::new(response.into_body(), MAX_BODY_BYTES).collect().await {
                Ok(body) => Ok(body.to_bytes()),
                Err(error) if error.is::<LengthLimitError>() => Err(HttpsError::TooLarge),
                Err(_) => Err(HttpsError::Protocol),
            }
        };
        // The connection is polled here and not spawned, so that the timeout closes it.
        tokio::pin!(response);
        tokio::select! {
            result = &mut response => result,
            _ = connection => response.await,
        }
    }
}

/// Connects through the proxy of the environment, if one applies. Like Go's HTTP client, it never uses one for loopback.
async fn connect(uri: &Uri, host: &str, port: u16) -> Result<TcpStream, HttpsError> {
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let Some(proxy) = Matcher::from_env().intercept(uri).filter(|_| !is_loopback) else {
        return TcpStream::connect((host, port)).await.map_err(connect_error);
    };
    if proxy.uri().scheme_str() != Some("http") {
        return Err(HttpsError::Proxy("its URL must start with http://".to_owned()));
    }
    let mut tunnel = Tunnel::new(proxy.uri().clone(), HttpConnector::new());
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    // The connector is always ready, and the tunnel's errors are fixed texts.
    let stream = tunnel.call(uri.clone()).await;
    Ok(stream.map_err(|error| HttpsError::Proxy(error.to_string()))?.into_inner())
}

fn connect_error(error: io::Error) -> HttpsError {
    // A failed name resolution has no error code and no stable kind.
    HttpsError::Connect(error.raw_os_error().map_or(io::ErrorKind::HostUnreachable, |_| error.kind()))
}

/// Uses fixed texts: those of rustls contain the current time and names from the server's certificate.
fn handshake_error(error: io::Error) -> HttpsError {
    use CertificateError::{Expired, ExpiredContext, NotValidForName, NotValidForNameContext, NotValidYet, NotValidYetContext};
    let Some(rustls::Error::InvalidCertificate(cause)) = error.get_ref().and_then(|inner| inner.downcast_ref()) else {
        return HttpsError::Protocol;
    };
    HttpsError::Certificate(match cause {
        Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. } => "has expired or is not valid yet: renew it",
        NotValidForName | NotValidForNameContext { .. } => "is for another host: check the URL",
        _ => "is not signed by a trusted CA: set the issuer's caBundle to that CA",
    })
}
