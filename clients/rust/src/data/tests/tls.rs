//! Tests of the CA that a client trusts, and of its configuration from a Secret or the environment.

use std::{
    fs,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use kvfleet_identity::Authority;
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use super::scripted::response;
use crate::data::{Client, ClientBuilder};

const CLUSTER: &str = "00000000-0000-4000-8000-000000000001";
/// The port of this endpoint is never connected to.
const PLAIN_ENDPOINT: &str = "http://127.0.0.1:0/api/v1/tenants/acme";

/// Returns a new CA as PEM, and an acceptor with a certificate from it for `host`.
fn certificate(host: &str) -> (String, TlsAcceptor) {
    let authority = Authority::create(CLUSTER, None).unwrap();
    let pair = authority
        .issue(format!("kvfleet://{CLUSTER}/member"), &[host.to_owned()], None)
        .unwrap();
    let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap()];
    let config = ServerConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap());
    (authority.pair().certificate.clone(), Arc::new(config.unwrap()).into())
}

/// Serves one successful delete per connection. Returns the endpoint, and the acceptor for the test to replace.
async fn serve(acceptor: TlsAcceptor) -> (String, Arc<Mutex<TlsAcceptor>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}/api/v1/tenants/acme", listener.local_addr().unwrap());
    let acceptor = Arc::new(Mutex::new(acceptor));
    let shared = Arc::clone(&acceptor);
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            let acceptor = shared.lock().unwrap().clone();
            let Ok(mut stream) = acceptor.accept(connection).await else {
                continue;
            };
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(response(204, &["kv-existed: true"], "").as_bytes()).await.unwrap();
            let _ = stream.shutdown().await;
        }
    });
    (endpoint, acceptor)
}

fn directory(name: &str) -> PathBuf {
    let directory = std::env::temp_dir().join(format!("kvfleet-tls-{name}-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    directory
}

async fn connects(client: &Client) -> bool {
    client.clone().without_retries().delete("a").await.is_ok()
}

#[tokio::test]
async fn certificate_must_match_the_ca_and_the_host() {
    let (ca, acceptor) = certificate("127.0.0.1");
    let (other_ca, other_host) = certificate("kv.example");
    let (endpoint, served) = serve(acceptor).await;
    let client = |ca: &str| Client::builder(&endpoint).ca_pem(ca).build().unwrap();
    assert!(connects(&client(&ca)).await);
    assert!(connects(&client(&format!("\u{FEFF}{}", ca.replace('\n', " \r\n  ")))).await);
    assert!(!connects(&client(&other_ca)).await);
    assert!(!connects(&Client::new(&endpoint, "t").unwrap()).await);
    *served.lock().unwrap() = other_host;
    assert!(!connects(&client(&other_ca)).await);
}

#[tokio::test]
async fn wrong_ca_is_named_and_not_retried() {
    let (other_ca, _) = certificate("127.0.0.1");
    let (endpoint, _) = serve(certificate("127.0.0.1").1).await;
    let client = Client::builder(&endpoint).ca_pem(other_ca).build().unwrap();
    let hour = std::time::Duration::from_secs(3_600);
    let result = tokio::time::timeout(hour / 60, client.with_retries(hour).delete("a")).await;
    assert!(result.unwrap().unwrap_err().to_string().contains("KVFLEET_CA"));
}

#[tokio::test]
async fn secret_prefers_tls_and_follows_a_rotation_of_the_ca() {
    let (old_ca, old) = certificate("127.0.0.1");
    let (new_ca, new) = certificate("127.0.0.1");
    let (endpoint, served) = serve(old.clone()).await;
    let directory = directory("rotation");
    let write = |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
    for (name, text) in [
        ("endpoint", PLAIN_ENDPOINT),
        ("tlsEndpoint", &endpoint),
        ("token", "t"),
        ("ca.crt", &old_ca),
    ] {
        write(name, text);
    }
    let client = Client::from_secret(&directory).unwrap();
    assert!(connects(&client).await);

    write("ca.crt", &format!("{old_ca}{new_ca}"));
    assert!(connects(&client).await);
    *served.lock().unwrap() = new;
    assert!(connects(&client).await);
    write("ca.crt", "damaged");
    assert!(connects(&client).await, "the last valid bundle applies");
    write("ca.crt", &new_ca);
    *served.lock().unwrap() = old;
    assert!(!connects(&client).await, "the old CA is no longer trusted");
    fs::remove_dir_all(directory).unwrap();
}

#[tokio::test]
async fn environment_gives_the_ca_as_a_path_or_as_text() {
    let (ca, acceptor) = certificate("127.0.0.1");
    let (endpoint, _) = serve(acceptor).await;
    let directory = directory("environment");
    let file = directory.join("ca.crt");
    fs::write(&file, &ca).unwrap();
    for ca in [ca, file.display().to_string()] {
        let builder = ClientBuilder::from_variables(|name| match name {
            "KVFLEET_ENDPOINT" => Some(PLAIN_ENDPOINT.to_owned()),
            "KVFLEET_TLS_ENDPOINT" => Some(format!(" {endpoint}\n")),
            "KVFLEET_TOKEN" => Some("hunter2".to_owned()),
            "KVFLEET_CA" => Some(ca.clone()),
            _ => None,
        });
        assert!(!format!("{builder:?}").contains("hunter2"));
        assert!(connects(&builder.unwrap().build().unwrap()).await);
    }
    fs::remove_dir_all(directory).unwrap();
}

#[test]
fn invalid_configuration_is_named() {
    let error = |builder: ClientBuilder| builder.build().unwrap_err().to_string();
    let builder = || Client::builder(PLAIN_ENDPOINT);
    assert!(error(builder().ca_pem("text")).contains("PEM certificates"));
    assert!(error(builder().ca_file("absent.crt")).contains("absent.crt"));
    assert!(error(builder().token_file("absent-token")).contains("absent-token"));
    let unset = ClientBuilder::from_variables(|_| Some(String::new()));
    assert!(unset.unwrap_err().to_string().contains("KVFLEET_ENDPOINT"));
}
