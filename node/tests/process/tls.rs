//! Tests TLS and HTTP/2 on the data port.

use std::{
    net::SocketAddr,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{body::Body, http::request::Builder};
use bytes::Bytes;
use http_body_util::BodyExt;
use kvfleet_api::access::{AccessReport, TlsMode};
use kvfleet_harness::{group::GroupConfig, wait};
use kvfleet_identity::{Authority, Pair, fingerprint};
use rustls::{ClientConfig, version::TLS12};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinHandle,
    time::timeout,
};

use crate::{
    harness::{Cluster, Port, builder},
    http,
    member::{Member, TIMEOUT, eventually},
    tls_client::{self, Connection},
};

const HTTP1: &[&str] = &["http/1.1"];
const BOTH: &[&str] = &["h2", "http/1.1"];

fn trust(cluster: &Cluster, protocols: &[&str]) -> Arc<ClientConfig> {
    tls_client::config(&cluster.group.data_ca().unwrap(), protocols)
}

async fn connect(cluster: &Cluster, protocols: &[&str]) -> anyhow::Result<Connection> {
    Connection::tls(cluster.address(0, Port::Data), "localhost", trust(cluster, protocols)).await
}

fn request(cluster: &Cluster, method: &str, path: &str) -> Builder {
    tls_client::request(method, &format!("/api/v1/tenants/acme/{path}"), &cluster.acme.token)
}

/// Makes every member reload its files, and returns the report of the last one.
fn reload(cluster: &Cluster) -> AccessReport {
    let mut reports: Vec<_> = (0..cluster.size())
        .map(|index| cluster.admin(index, "GET", "/admin/access", None).json())
        .collect();
    serde_json::from_value(reports.pop().unwrap()).unwrap()
}

fn set_mode(cluster: &Cluster, mode: TlsMode) {
    cluster.group.set_tls_mode(mode).unwrap();
    assert_eq!(reload(cluster).tls, mode);
}

fn single_member(mode: TlsMode) -> Cluster {
    let cluster = Cluster::start_with(builder(1));
    set_mode(&cluster, mode);
    cluster
}

/// Issues another certificate from the data CA, for `localhost` and `renewed.example`.
fn renewed_pair(group: &GroupConfig) -> Pair {
    let [certificate, key] = ["data-ca.crt", "data-ca.key"].map(|name| String::from_utf8(group.certificate(name).unwrap()).unwrap());
    let hosts = ["localhost", "renewed.example"].map(str::to_owned);
    Authority::load(Pair { certificate, key })
        .unwrap()
        .issue("kvfleet://test/data", &hosts, None)
        .unwrap()
}

fn code(body: &[u8]) -> Value {
    serde_json::from_slice::<Value>(body).unwrap()["code"].clone()
}

/// Clients that write and read back until they are stopped, and panic on any failure.
#[derive(Default)]
struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<(JoinHandle<()>, Arc<AtomicUsize>)>,
}

impl Load {
    /// Adds a client that opens a new connection after `rounds` writes.
    fn add(&mut self, address: SocketAddr, token: &str, tls: Option<Arc<ClientConfig>>, rounds: usize) {
        let stop = Arc::clone(&self.stop);
        let token = token.to_owned();
        let progress = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&progress);
        let path = format!("/api/v1/tenants/acme/keys/{}", fastrand::u64(..));
        let task = tokio::spawn(async move {
            let request = |method| tls_client::request(method, &path, &token).header("kv-timeout", http::LONG_DEADLINE);
            loop {
                let mut connection = match &tls {
                    Some(config) => Connection::tls(address, "localhost", Arc::clone(config)).await.unwrap(),
                    None => Connection::plain(address).await.unwrap(),
                };
                for round in 0..rounds {
                    let put = connection.fetch(request("PUT"), round.to_string()).await;
                    assert!(put.as_ref().is_ok_and(|put| put.status().is_success()), "{put:?}");
                    let get = connection.fetch(request("GET"), "").await;
                    assert_eq!(get.unwrap().into_body(), round.to_string());
                    counter.fetch_add(1, Ordering::Relaxed);
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                }
            }
        });
        self.clients.push((task, progress));
    }

    /// Waits until every client has completed five more rounds.
    fn wait_for_progress(&self) {
        let targets: Vec<_> = self
            .clients
            .iter()
            .map(|(_, progress)| progress.load(Ordering::Relaxed) + 5)
            .collect();
        for ((task, progress), target) in self.clients.iter().zip(targets) {
            eventually("progress", || {
                assert!(!task.is_finished(), "a request has failed");
                (progress.load(Ordering::Relaxed) >= target).then_some(())
            });
        }
    }

    async fn finish(self) {
        self.wait_for_progress();
        self.stop.store(true, Ordering::Relaxed);
        for (task, _) in self.clients {
            task.await.expect("no request has failed");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_while_tls_is_introduced_and_the_certificate_is_replaced() {
    let cluster = Cluster::stable();
    set_mode(&cluster, TlsMode::Off);
    let token = &cluster.acme.token;
    let mut plain = Load::default();
    let mut encrypted = Load::default();
    for (index, rounds) in [(0, usize::MAX), (1, 2), (2, usize::MAX)] {
        plain.add(cluster.address(index, Port::Data), token, None, rounds);
    }
    plain.wait_for_progress();
    assert!(connect(&cluster, BOTH).await.is_err(), "TLS is off");

    set_mode(&cluster, TlsMode::Optional);
    let old_tls = tls_client::config_with(&cluster.group.data_ca().unwrap(), &[], &[&TLS12]);
    for (index, config) in [trust(&cluster, HTTP1), trust(&cluster, BOTH), old_tls].into_iter().enumerate() {
        encrypted.add(cluster.address(index, Port::Data), token, Some(Arc::clone(&config)), usize::MAX);
        encrypted.add(cluster.address(index, Port::Data), token, Some(config), 2);
    }
    encrypted.wait_for_progress();
    plain.finish().await;
    let plain_requests = || cluster.metrics(0).metric("kvfleet_http_plain_requests_total");
    let counted = plain_requests();

    set_mode(&cluster, TlsMode::Required);
    encrypted.wait_for_progress();
    let Pair { certificate, key } = renewed_pair(&cluster.group);
    let renewed = || Connection::tls(cluster.address(0, Port::Data), "renewed.example", trust(&cluster, BOTH));
    cluster.group.replace_file("data.crt", certificate.as_bytes()).unwrap();
    assert!(reload(&cluster).errors.concat().contains("data.key is not the key"));
    assert!(
        renewed().await.is_err() && connect(&cluster, BOTH).await.is_ok(),
        "the old certificate stays"
    );
    cluster.wait_for_log(0, "data.key is not the key");
    encrypted.wait_for_progress();

    cluster.group.replace_file("data.key", key.as_bytes()).unwrap();
    // Without a reload on request, so that the poll is tested.
    wait::until(TIMEOUT, async || renewed().await).await.unwrap();
    let report = reload(&cluster);
    assert_eq!(
        (report.certificate, report.errors),
        (Some(fingerprint(certificate.as_bytes())), Vec::new())
    );
    encrypted.finish().await;
    assert!(counted > 0 && plain_requests() == counted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn required_tls_rejects_plain_requests_and_feeds_on_open_connections() {
    let cluster = single_member(TlsMode::Off);
    let mut subscriber = Connection::plain(cluster.address(0, Port::Data)).await.unwrap();
    let subscribe = request(&cluster, "GET", "changes").header("accept", "application/x-ndjson");
    let mut feed = subscriber.send(subscribe, "").await.unwrap().into_body();

    set_mode(&cluster, TlsMode::Optional);
    let mut open = Connection::plain(cluster.address(0, Port::Data)).await.unwrap();
    for (tenant, status) in [("unknown", 403), ("@me", 404), ("acme", 404)] {
        let get = tls_client::request("GET", &format!("/api/v1/tenants/{tenant}/keys/a"), &cluster.acme.token);
        assert_eq!(open.fetch(get, "").await.unwrap().status(), status);
    }

    set_mode(&cluster, TlsMode::Required);
    let rejected = open.fetch(request(&cluster, "DELETE", "keys/a"), "").await.unwrap();
    assert_eq!((rejected.status().as_u16(), code(rejected.body())), (403, "tls-required".into()));
    cluster.request(0, "GET", "a", "").assert_refused(403, "tls-required");

    let mut encrypted = connect(&cluster, HTTP1).await.unwrap();
    assert_eq!(
        encrypted
            .fetch(request(&cluster, "PUT", "keys/confidential"), "1")
            .await
            .unwrap()
            .status(),
        201
    );
    while let Some(Ok(frame)) = timeout(TIMEOUT, feed.frame()).await.expect("the end of the feed") {
        assert!(!String::from_utf8_lossy(frame.data_ref().unwrap()).contains("confidential"));
    }
    assert_eq!(cluster.metrics(0).metric("kvfleet_http_plain_requests_total"), 6);
    // The log is written in order, so it is complete once it has this rejection.
    encrypted.fetch(Builder::new().uri("/api/v1/whoami"), "").await.unwrap();
    let log = eventually("the last rejection", || {
        Some(cluster.members[0].log()).filter(|log| log.contains("token-missing"))
    });
    let lines: Vec<_> = log.lines().filter(|line| line.contains("uses plain HTTP")).collect();
    assert!(matches!(lines.as_slice(), [line] if line.contains("acme")), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_member_certificate_makes_a_connection_a_member() {
    let mut cluster = Cluster::stopped(builder(1), 0);
    cluster.group.set_tls_mode(TlsMode::Required).unwrap();
    // A name of this form makes the member accept other shards. It stays blank, and dials nobody.
    cluster.member(0).name = "test-s0-0".to_owned();
    let advertise = format!("--peer-advertise=test-s0-0.localhost:{}", cluster.address(0, Port::Peer).port());
    cluster.spawn(0, &[&advertise]);
    cluster.wait_for_log(0, "the member is open");
    let address = cluster.address(0, Port::Data);
    // Only a member gets a response to the probe other than 404.
    let probe = async |name, config| {
        let mut connection = Connection::tls(address, name, config).await.ok()?;
        let response = connection.fetch(tls_client::request("GET", "/shards/0", "none"), "").await.ok()?;
        Some(response.status().as_u16())
    };
    let certified = |role| http::tls(&cluster.path("certs"), role, &cluster.group.id);
    let client = |protocols| trust(&cluster, protocols);

    assert_eq!(probe("member.kvfleet.invalid", certified("tls")).await, Some(503));
    let mut anonymous = ClientConfig::clone(&certified("tls"));
    anonymous.client_auth_cert_resolver = Arc::clone(&client(HTTP1).client_auth_cert_resolver);
    for config in [Arc::new(anonymous), certified("operator"), certified("data")] {
        assert_eq!(probe("member.kvfleet.invalid", config).await, None);
    }
    for (name, protocols) in [("localhost", HTTP1), ("localhost", BOTH), ("127.0.0.1", HTTP1)] {
        assert_eq!(probe(name, client(protocols)).await, Some(404));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_of_heads_and_bodies_hold_on_both_protocols() {
    let cluster = single_member(TlsMode::Required);
    for protocols in [HTTP1, BOTH] {
        let fetch = async |request: Builder, body: Vec<u8>| connect(&cluster, protocols).await.unwrap().fetch(request, body).await.unwrap();
        let value: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(1 << 20).collect();
        assert!(fetch(request(&cluster, "PUT", "keys/a"), value.clone()).await.status().is_success());
        assert!(fetch(request(&cluster, "GET", "keys/a"), Vec::new()).await.into_body() == value);
        let too_large = fetch(request(&cluster, "PUT", "keys/a"), vec![0; (1 << 20) + 1]).await;
        assert_eq!(code(too_large.body()), "value-too-large");

        let long_token = tls_client::request("GET", "/api/v1/whoami", &"x".repeat(16 << 10)).header("x-padding", "x".repeat(8 << 10));
        assert_eq!(code(fetch(long_token, Vec::new()).await.body()), "token-invalid");
        let get = || request(&cluster, "GET", "keys/a");
        for (oversized, status) in [
            (get().header("x-padding", "x".repeat(32 << 10)), 431),
            ((0..100).fold(get(), |get, index| get.header(format!("x-{index}"), "x")), 431),
            (request(&cluster, "GET", &"x".repeat(33 << 10)), 414),
        ] {
            let response = fetch(oversized, Vec::new()).await;
            assert_eq!(
                (response.status().as_u16(), code(response.body())),
                (status, "request-too-large".into())
            );
        }
    }

    let stream = TcpStream::connect(cluster.address(0, Port::Data)).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(trust(&cluster, HTTP1));
    let mut stream = connector.connect("localhost".try_into().unwrap(), stream).await.unwrap();
    stream.write_all(b"GET /a b HTTP/1.1\r\n\r\n").await.unwrap();
    let mut response = String::new();
    timeout(TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(
        response.starts_with("HTTP/1.1 400") && response.contains("invalid-parameter"),
        "{response}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_beyond_the_http2_limit_get_http1() {
    let cluster = single_member(TlsMode::Optional);
    let mut connections = Vec::new();
    for index in 0..130 {
        let mut connection = connect(&cluster, BOTH).await.unwrap();
        assert_eq!(connection.is_http2(), index < 128, "{index}");
        assert_eq!(connection.fetch(request(&cluster, "GET", "usage"), "").await.unwrap().status(), 200);
        connections.push(connection);
    }
    assert_eq!(cluster.metrics(0).metric("kvfleet_http2_connections"), 128);
    connections.clear();
    eventually("free slots", || {
        (cluster.metrics(0).metric("kvfleet_http2_connections") == 0).then_some(())
    });
    assert!(connect(&cluster, BOTH).await.unwrap().is_http2());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_member_sends_goaway_and_finishes_open_streams() {
    let logs = tempfile::tempdir().unwrap();
    let mut member = Member::dev(logs.path(), "dev", &["--tls-mode=optional", "--drain-delay=30s"]);
    let (address, demo) = member.demo();
    let config = tls_client::config(&std::fs::read(logs.path().join("data/certs/data-ca.crt")).unwrap(), BOTH);
    let request = |method: &str| tls_client::request(method, "/api/v1/tenants/demo/keys/a", &demo.token);
    let Ok(Connection::Http2(sender)) = Connection::tls(address, "localhost", Arc::clone(&config)).await else {
        panic!("no HTTP/2");
    };
    let (chunks, body) = futures::channel::mpsc::unbounded::<std::io::Result<Bytes>>();
    let mut uploader = Connection::Http2(sender.clone());
    let mut reader = Connection::Http2(sender);
    let mut upload = Box::pin(uploader.fetch(request("PUT"), Body::from_stream(body)));
    // The upload starts first, so the member has received it when it responds to the read.
    assert!(futures::poll!(upload.as_mut()).is_pending());
    assert_eq!(reader.fetch(request("GET"), "").await.unwrap().status(), 404);

    member.signal("TERM");
    timeout(TIMEOUT, async { while reader.fetch(request("GET"), "").await.is_ok() {} })
        .await
        .expect("GOAWAY");
    chunks.unbounded_send(Ok("late".into())).unwrap();
    drop(chunks);
    assert_eq!(upload.await.unwrap().status(), 201);

    let mut late = Connection::tls(address, "localhost", config).await.unwrap();
    let response = late.fetch(request("GET"), "").await.unwrap();
    assert!(
        response.body() == "late" && response.headers()["connection"] == "close",
        "{response:?}"
    );
    let only_http2 = tls_client::config(&std::fs::read(logs.path().join("data/certs/data-ca.crt")).unwrap(), &["h2"]);
    let mut proxy = Connection::tls(address, "localhost", only_http2).await.unwrap();
    // A proxy may open its connection well before it has a request.
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(proxy.fetch(request("GET"), "").await.unwrap().body(), "late");
    // The second signal skips the rest of the delay.
    assert_eq!(member.terminate().0.code(), Some(0));
}

#[test]
#[ignore = "needs curl: make test-interop"]
fn interop_printed_curl_command_works_when_tls_is_required() {
    let logs = tempfile::tempdir().unwrap();
    let mut member = Member::dev(logs.path(), "dev", &["--tls-mode=Required"]);
    let line = member.curl_line();
    assert!(line.contains("'https://127.0.0.1:"), "{line}");
    let pasted = Command::new("sh")
        .args(["-c", &format!("{line} --fail --silent --show-error")])
        .output()
        .unwrap();
    assert!(pasted.status.success(), "{line}: {pasted:?}");
}
