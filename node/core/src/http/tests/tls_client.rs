//! A client with exactly one connection, plain or TLS, that never retries. The process tests include this file too.

#![allow(dead_code, reason = "each test binary uses a part")]

use std::{net::SocketAddr, sync::Arc};

use anyhow::Result;
use axum::{
    body::Body,
    http::{Request, Response, Uri, request::Builder},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    pki_types::{CertificateDer, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Returns a configuration that trusts `authority` (PEM), and offers `protocols` by ALPN.
pub fn config(authority: &[u8], protocols: &[&str]) -> Arc<ClientConfig> {
    config_with(authority, protocols, rustls::DEFAULT_VERSIONS)
}

pub fn config_with(authority: &[u8], protocols: &[&str], versions: &[&'static SupportedProtocolVersion]) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider())).with_protocol_versions(versions);
    let mut config = builder.unwrap().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Arc::new(config)
}

pub fn request(method: &str, path: &str, token: &str) -> Builder {
    let request = Request::builder().method(method).uri(path);
    request.header("authorization", format!("Bearer {token}"))
}

pub enum Connection {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

impl Connection {
    pub async fn plain(address: SocketAddr) -> Result<Self> {
        let (sender, driver) = http1::handshake(TokioIo::new(TcpStream::connect(address).await?)).await?;
        tokio::spawn(driver);
        Ok(Connection::Http1(sender))
    }

    /// Connects with the server name `name`, and uses the protocol that the server selects.
    pub async fn tls(address: SocketAddr, name: &'static str, config: Arc<ClientConfig>) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = TlsConnector::from(config).connect(name.try_into()?, stream).await?;
        if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
            let (sender, driver) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
            tokio::spawn(driver);
            return Ok(Connection::Http2(sender));
        }
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver);
        Ok(Connection::Http1(sender))
    }

    pub fn is_http2(&self) -> bool {
        matches!(self, Connection::Http2(_))
    }

    /// Sends a request, and returns when the head of the response has arrived.
    pub async fn send(&mut self, request: Builder, body: impl Into<Body>) -> Result<Response<Incoming>> {
        match self {
            Connection::Http1(sender) => {
                sender.ready().await?;
                Ok(sender.send_request(request.header("host", "localhost").body(body.into())?).await?)
            }
            Connection::Http2(sender) => {
                let mut request = request.body(body.into())?;
                *request.uri_mut() = format!("https://localhost{}", request.uri()).parse::<Uri>()?;
                Ok(sender.send_request(request).await?)
            }
        }
    }

    /// Sends a request, and reads the whole response.
    pub async fn fetch(&mut self, request: Builder, body: impl Into<Body>) -> Result<Response<Bytes>> {
        let (head, body) = self.send(request, body).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}
