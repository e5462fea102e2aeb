//! Tests of the admin client against mock members of earlier releases. The files in `responses` were recorded from the `kvnode` of 0.1.0.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::mpsc,
};

use kvfleet_api::tenant::{Eviction, TenantLimits};
use kvfleet_identity::{Authority, Role};
use rustls::{ServerConnection, StreamOwned};
use serde_json::{Value, json};

use super::*;

const MEMBERS: &str = include_str!("responses/members.json");
const TENANT: &str = include_str!("responses/tenant.json");
const SETTINGS: &str = include_str!("responses/settings.json");
const UNKNOWN_LIMIT: &str = include_str!("responses/unknown-limit.json");

/// Starts a mock member that sends these statuses and bodies in order. The returned channel receives the request bodies.
fn mock_member(responses: &[(u16, &str)]) -> (AdminClient, SocketAddr, mpsc::Receiver<Value>) {
    let authority = Authority::create("one", None).unwrap();
    let [own, operator] = [Role::Member, Role::Operator].map(|role| authority.issue(role.identity("one"), &[], None).unwrap());
    let ca = authority.pair().certificate.as_bytes();
    let material = TlsMaterial::from_pem(ca, own.certificate.as_bytes(), own.key.as_bytes()).unwrap();
    let config = Arc::new(material.server("one", &[Role::Operator]).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, bodies) = mpsc::channel();
    let responses: Vec<_> = responses.iter().map(|(status, body)| (*status, (*body).to_owned())).collect();
    std::thread::spawn(move || {
        for (status, response) in responses {
            let session = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = BufReader::new(StreamOwned::new(session, listener.accept().unwrap().0));
            let head: Vec<_> = (&mut stream)
                .lines()
                .map(Result::unwrap)
                .take_while(|line| !line.is_empty())
                .collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            stream.read_exact(&mut body).unwrap();
            let _ = sender.send(serde_json::from_slice(&body).unwrap_or_default());
            let length = response.len();
            let response = format!("HTTP/1.1 {status} Status\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{response}");
            stream.get_mut().write_all(response.as_bytes()).unwrap();
            stream.get_mut().flush().unwrap();
        }
    });
    let tls = AdminTls {
        ca_pem: ca.to_vec(),
        cert_pem: operator.certificate.into(),
        key_pem: operator.key.into(),
    };
    (AdminClient::new(&tls, "one").unwrap(), address, bodies)
}

fn field(response: &str, name: &str) -> Value {
    serde_json::from_str::<Value>(response).unwrap()[name].take()
}

fn default_config() -> TenantConfig {
    TenantConfig {
        limits: TenantLimits::default(),
        ..serde_json::from_value(field(TENANT, "config")).unwrap()
    }
}

#[tokio::test]
async fn report_of_0_1_0_predates_feature_levels() {
    let newer = MEMBERS.replacen('{', r#"{"supportedLevels":{"lowest":1,"highest":1},"#, 1);
    let (client, address, _) = mock_member(&[(200, MEMBERS), (200, &newer)]);
    assert!(client.members(address).await.unwrap().predates_feature_levels());
    assert!(!client.members(address).await.unwrap().predates_feature_levels());
}

#[tokio::test]
async fn settings_are_sent_in_0_1_0_format() {
    let (client, address, bodies) = mock_member(&[(200, SETTINGS)]);
    let status = client.put_settings(address, &Settings::default()).await.unwrap();
    assert_eq!(status.settings, Settings::default());
    assert_eq!(bodies.recv().unwrap(), field(SETTINGS, "settings"));
}

#[tokio::test]
async fn put_tenant_falls_back_to_0_1_0_format() {
    let (client, address, bodies) = mock_member(&[(400, UNKNOWN_LIMIT), (200, TENANT)]);
    let status = client.put_tenant(address, "acme", &default_config()).await.unwrap();
    assert_eq!(status.config, default_config());
    assert_eq!(bodies.recv().unwrap()["limits"]["rateLimit"], json!(RateLimit::HIGHEST));
    assert_eq!(bodies.recv().unwrap(), field(TENANT, "config"));
}

#[tokio::test]
async fn a_newer_limit_is_never_dropped_for_a_member_of_0_1_0() {
    let (client, address, bodies) = mock_member(&[(400, UNKNOWN_LIMIT), (400, UNKNOWN_LIMIT)]);
    let mut config = default_config();
    config.limits.eviction = Eviction::LeastRecentlyUsed;
    config.limits.rate_limit = RateLimit::DEFAULT_0_2;
    let error = client.put_tenant(address, "acme", &config).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::InvalidBody));
    let mut expected = field(TENANT, "config");
    expected["limits"]["eviction"] = json!("LeastRecentlyUsed");
    expected["limits"]["rateLimit"] = json!(RateLimit::DEFAULT_0_2);
    assert_eq!(bodies.iter().last(), Some(expected));
}

fn not_yet_supported() -> String {
    json!(Problem::new(Code::NotYetSupported, "it needs feature level 3", "")).to_string()
}

fn sent_bursts(bodies: &mpsc::Receiver<Value>) -> Vec<u64> {
    bodies
        .try_iter()
        .filter_map(|body| body["limits"]["rateLimit"]["burst"].as_u64())
        .collect()
}

#[tokio::test]
async fn put_tenant_waits_for_feature_level_of_new_0_2_0_group() {
    let rejection = not_yet_supported();
    let (client, address, bodies) = mock_member(&[(501, &rejection), (200, SETTINGS), (501, &rejection), (200, TENANT)]);
    client.put_tenant(address, "acme", &default_config()).await.unwrap();
    assert_eq!(sent_bursts(&bodies), [1_000_000; 3]);
}

#[tokio::test]
async fn held_0_2_0_group_gets_its_default_only_instead_of_highest_rate() {
    let rejection = not_yet_supported();
    let held = SETTINGS.replace(r#""logLevel""#, r#""holdLevel":true,"logLevel""#);
    let (client, address, bodies) = mock_member(&[(501, &rejection), (200, &held), (200, TENANT), (501, &rejection)]);
    let mut config = default_config();
    client.put_tenant(address, "acme", &config).await.unwrap();
    config.limits.rate_limit.burst = 7;
    let error = client.put_tenant(address, "acme", &config).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::NotYetSupported));
    assert_eq!(sent_bursts(&bodies), [1_000_000, 2_000, 7]);
}

#[tokio::test]
async fn weight_is_never_dropped_for_an_older_member() {
    let problem = Problem::new(Code::InvalidBody, "unknown field `weight`", "");
    let (client, address, bodies) = mock_member(&[(400, &json!(problem).to_string())]);
    let config = default_config();
    let access = TenantAccess::default();
    let put = client.put_tenant_with_weight(address, "acme", &config, &access, Weight::MAX);
    assert_eq!(put.await.unwrap_err().code(), Some(Code::NotYetSupported));
    let sent: Vec<Value> = bodies.try_iter().collect();
    assert!(
        sent.len() == 1 && sent[0]["weight"] == 100 && sent[0].get("access").is_none(),
        "{sent:?}"
    );
}
