//! A mutating webhook that injects a sidecar, and that sidecar. Both run as commands of `kvprobe`.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::{Context, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use rustls::{
    ServerConfig, ServerConnection, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use serde_json::{Value, json};

pub const WEBHOOK_PORT: u16 = 8443;
pub const PROXY_ADDRESS: &str = "127.0.0.1:15001";
/// Longer than the retries of a single request to a bucket.
const PROXY_DELAY: Duration = Duration::from_secs(6);

/// Responds to every admission review with the JSON patch `patch`. `pem` holds the server's certificate and key.
pub fn serve(pem: &str, patch: &str) -> Result<()> {
    let config = ServerConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(
            vec![CertificateDer::from_pem_slice(pem.as_bytes())?],
            PrivateKeyDer::from_pem_slice(pem.as_bytes())?,
        )?;
    let config = Arc::new(config);
    for socket in TcpListener::bind(("0.0.0.0", WEBHOOK_PORT))?.incoming() {
        let stream = StreamOwned::new(ServerConnection::new(config.clone())?, socket?);
        let patch = BASE64_STANDARD.encode(patch);
        thread::spawn(move || respond(stream, &patch).inspect_err(|error| eprintln!("{error:#}")));
    }
    Ok(())
}

fn respond(mut stream: StreamOwned<ServerConnection, TcpStream>, patch: &str) -> Result<()> {
    let mut reader = BufReader::new(&mut stream);
    let head: Vec<_> = reader
        .by_ref()
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
    let review: Value = serde_json::from_reader(reader.take(length.context("no Content-Length")?.parse()?))?;
    let response = json!({ "uid": review.pointer("/request/uid"), "allowed": true, "patchType": "JSONPatch", "patch": patch });
    let body = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }).to_string();
    let headers = format!(
        "Connection: close\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    write!(stream, "HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{body}")?;
    Ok(stream.flush()?)
}

/// Forwards [`PROXY_ADDRESS`] to `upstream`, after a delay. As the first process of a container, it ignores SIGTERM.
pub async fn proxy(upstream: &str) -> Result<()> {
    tokio::time::sleep(PROXY_DELAY).await;
    let listener = tokio::net::TcpListener::bind(PROXY_ADDRESS).await?;
    loop {
        let (mut client, _) = listener.accept().await?;
        let upstream = upstream.to_owned();
        // The client sees a failure as a closed connection.
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut tokio::net::TcpStream::connect(upstream).await?).await });
    }
}
