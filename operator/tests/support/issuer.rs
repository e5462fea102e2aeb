//! An OIDC issuer on loopback, with its own CA and scripted responses.

#![allow(dead_code, reason = "each test program uses a part of it")]

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use kvfleet_identity::{Authority, Signer};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;

pub const DISCOVERY: &str = "/.well-known/openid-configuration";

pub fn authority() -> Authority {
    Authority::create("7b0c0000-0000-4000-8000-000000000001", None).unwrap()
}

/// Returns a TLS acceptor with a certificate for 127.0.0.1.
pub fn loopback_acceptor(authority: &Authority) -> TlsAcceptor {
    let pair = authority.issue("kvfleet://issuer", &["127.0.0.1".to_owned()], None).unwrap();
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap());
    TlsAcceptor::from(Arc::new(config.unwrap()))
}

pub fn new_jwks() -> Value {
    let key = Signer::from_pem(&Signer::generate().unwrap()).unwrap().published().keys.remove(0);
    json!({ "keys": [key] })
}

pub struct TestIssuer {
    pub url: String,
    /// `host:port`
    pub address: String,
    pub ca: String,
    /// Raw responses by path. The connection stays open afterwards, so an incomplete response stalls.
    pub responses: Arc<Mutex<HashMap<String, String>>>,
    pub connections: Arc<AtomicUsize>,
    _server: JoinSet<()>,
}

impl TestIssuer {
    pub async fn start(jwks: &Value) -> Self {
        let authority = authority();
        let acceptor = loopback_acceptor(&authority);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let responses = Arc::<Mutex<HashMap<String, String>>>::default();
        let connections = Arc::<AtomicUsize>::default();
        let served = responses.clone();
        let counted = connections.clone();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut open = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                counted.fetch_add(1, SeqCst);
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                let mut stream = BufReader::new(stream);
                let mut line = String::new();
                stream.read_line(&mut line).await.unwrap();
                let response = served.lock().unwrap()[line.split(' ').nth(1).unwrap()].clone();
                // The client closes the connection early if it rejects the response.
                let _ = stream.write_all(response.as_bytes()).await;
                let _ = stream.flush().await;
                open.push(stream);
            }
        });
        let issuer = TestIssuer {
            url: format!("https://{address}"),
            address,
            ca: authority.pair().certificate.clone(),
            responses,
            connections,
            _server: server,
        };
        issuer.announce(&issuer.url, &format!("{}/keys", issuer.url));
        issuer.respond("/keys", "200 OK", &jwks.to_string());
        issuer
    }

    pub fn respond(&self, path: &str, head: &str, body: &str) {
        let response = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        self.responses.lock().unwrap().insert(path.to_owned(), response);
    }

    pub fn announce(&self, issuer: &str, jwks_uri: &str) {
        self.respond(DISCOVERY, "200 OK", &json!({ "issuer": issuer, "jwks_uri": jwks_uri }).to_string());
    }
}
