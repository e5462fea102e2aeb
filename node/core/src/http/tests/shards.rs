//! Tests of forwarding between shards. Two members act as two shards, each with a tenant `acme` of the same id. Requests with a token for
//! shard 1 are sent to shard 0.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use axum::{body::Body, extract::Request, response::Response};
use futures::{FutureExt, future::BoxFuture};
use http_body_util::BodyExt;
use kvfleet_api::{Code, access::TlsMode, error::Outcome};
use tokio::{net::TcpListener, time::timeout};

use super::{Accounts, Client, DataPort, Relay, RequestMetrics, TEST_TIMEOUT, protocol, representations, server::TestServer, tls_client};
use crate::{
    auth::tests::CLUSTER,
    http::{Server, serve_with_tls},
    ingress::{
        PortTls,
        relay::{Forwarded, ShardAddresses},
    },
    net::{connections::ConnectionLimiter, data_tls::DataTls, tls::TlsDirectory},
    standalone::certificates,
};

pub(super) struct Shards {
    /// Client of shard 0's tenant, connected to shard 0.
    pub(super) local: Client,
    /// Client of shard 1's tenant, connected to shard 1.
    pub(super) remote: Client,
    /// Client of shard 1's tenant, connected to shard 0.
    relayed: Client,
    /// Shard 1 listens on two addresses.
    servers: Vec<Server>,
}

impl Shards {
    pub(super) async fn start() -> Self {
        Shards::with_handler(|port, request| port.handle(request).boxed()).await
    }

    async fn with_handler(
        handler: impl Fn(Arc<DataPort>, Request) -> BoxFuture<'static, Response> + Clone + Send + Sync + 'static,
    ) -> Self {
        let (local, remote) = tokio::join!(Box::pin(Client::new()), Box::pin(Client::new()));
        let directory = local.member.data_dir().join("tls");
        certificates::write(&directory, CLUSTER, &[]).unwrap();
        let tls = TlsDirectory::open(&directory, CLUSTER).unwrap();
        let port = |client: &Client, relay| {
            Arc::new(DataPort {
                app: client.member.app.clone(),
                accounts: Accounts::new(client.member.app.clone()),
                auth: local.member.auth.clone(),
                relay,
                metrics: RequestMetrics::default(),
                name: client.port.name.clone(),
                spans: None,
            })
        };
        let remote_port = port(&remote, Relay::new(1, None, 0));
        // Forwarded requests are not plain, so they pass.
        let port_tls = PortTls::new(Some(tls.clone()), DataTls::open(&directory, || TlsMode::Required).unwrap());
        let mut servers = Vec::new();
        let mut addresses = Vec::new();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap().to_string());
            let port = Arc::clone(&remote_port);
            let handler = handler.clone();
            let handler = move |request| handler(Arc::clone(&port), request);
            servers.push(serve_with_tls(
                listener,
                ConnectionLimiter::new("data", 64),
                Some(Arc::clone(&port_tls)),
                handler,
            ));
        }
        let addresses: ShardAddresses = Box::new(move |_| addresses.clone());
        let local_port = port(&local, Relay::new(0, Some((addresses, tls)), 10));
        let local = Client { port: local_port, ..local };
        // Except for the shard, these claims are valid for both tenants.
        let relayed = local.with_claims(|claims| {
            claims.shard = 1;
            claims.iat += 3_600;
        });
        let remote = Client {
            port: remote_port,
            token: relayed.token.clone(),
            ..remote
        };
        Shards {
            local,
            remote,
            relayed,
            servers,
        }
    }

    async fn feed(&self) -> Response {
        let request = self.relayed.request("GET", "changes", &[("accept", "application/x-ndjson")], "");
        Arc::clone(&self.relayed.port).handle(request).await
    }
}

#[tokio::test]
async fn token_is_valid_only_on_its_own_shard() {
    let Shards {
        local,
        remote,
        relayed,
        servers: _servers,
    } = Shards::start().await;
    assert_eq!(local.put("a", "near").await.status, 201);
    assert_eq!(relayed.get("a").await.error(), (404, Code::KeyNotFound));
    assert_eq!(relayed.put("a", "far").await.status, 201);
    assert_eq!(remote.get("a").await.body, "far");
    assert_eq!(local.get("a").await.body, "near");
    assert_eq!(relayed.run("HEAD keys/a").await.header("content-length"), Some("3"));
    assert_eq!(relayed.run("GET /api/v1/whoami").await.json()["tenant"], "acme");

    local.other_tenant().await;
    let wrong = relayed.at_tenant("other").get("a").await;
    let missing = relayed.at_tenant("none").get("a").await;
    assert_eq!(wrong.error(), (403, Code::TenantForbidden));
    assert_eq!(wrong.problem().detail, missing.problem().detail);

    relayed.put("b", "far").await;
    let page = relayed.run("GET keys?limit=1").await.json();
    let next = format!("GET keys?cursor={}", page["cursor"].as_str().unwrap());
    assert_eq!(relayed.run(&next).await.status, 200);
    assert_eq!(local.run(&next).await.error(), (400, Code::InvalidCursor));
    assert_eq!(
        remote.run("GET /shards/1").await.error(),
        (404, Code::RouteNotFound),
        "only for members"
    );
}

#[tokio::test]
async fn token_without_a_shard_is_valid_on_another_only_without_forwarding() {
    let Shards { local, remote, .. } = Shards::start().await;
    assert_eq!(remote.put("a", "far").await.status, 201);
    let without_shard = Client {
        token: local.with_claims(|claims| claims.iat += 3_600).token,
        ..remote
    };
    assert_eq!(without_shard.get("a").await.body, "far");

    let mut forwarded = without_shard.request("GET", "keys/a", &[], "");
    forwarded.extensions_mut().insert(Forwarded);
    assert_eq!(Arc::clone(&without_shard.port).handle(forwarded).await.status(), 503);

    let tls = TlsDirectory::open(&local.member.data_dir().join("tls"), CLUSTER).unwrap();
    let no_addresses: ShardAddresses = Box::new(|_| Vec::new());
    let port = Arc::new(DataPort {
        app: without_shard.member.app.clone(),
        accounts: Accounts::new(without_shard.member.app.clone()),
        auth: local.member.auth.clone(),
        relay: Relay::new(1, Some((no_addresses, tls)), 10),
        metrics: RequestMetrics::default(),
        name: without_shard.port.name.clone(),
        spans: None,
    });
    let forwarding = Client { port, ..without_shard };
    assert_eq!(forwarding.get("a").await.error(), (503, Code::NoLeader));
}

#[tokio::test]
async fn bodies_are_streamed_both_ways() {
    let Shards {
        remote,
        relayed,
        servers: _servers,
        ..
    } = Shards::start().await;
    let value = "v".repeat(500_000);
    assert_eq!(relayed.call("PUT", "keys/a", &[], value.clone()).await.status, 201);
    let exported = relayed.run("GET export").await.body;
    relayed.run("DELETE keys/a").await;
    let parts: Vec<std::io::Result<Vec<u8>>> = exported.chunks(10_000).map(|part| Ok(part.to_vec())).collect();
    let body = Body::from_stream(futures::stream::iter(parts));
    let imported = relayed
        .call("POST", "import", &[("content-type", "application/x-ndjson")], body)
        .await;
    assert_eq!(imported.json()["imported"], 1);
    assert_eq!(remote.get("a").await.body, value);
    let too_large = relayed.call("PUT", "keys/a", &[], vec![0; 9 << 20]).await;
    assert_eq!(too_large.error(), (413, Code::ValueTooLarge));
    assert_eq!(relayed.get("a").await.body, value);
}

#[tokio::test]
async fn relayed_feeds_use_their_tenants_share_and_end_on_close() {
    let shards = Shards::start().await;
    let mut feeds = Vec::new();
    for _ in 0..4 {
        let feed = shards.feed().await;
        assert_eq!(feed.status(), 200);
        feeds.push(feed.into_body());
    }
    assert_eq!(shards.relayed.get("a").await.error(), (503, Code::Overloaded));
    shards.remote.other_tenant().await;
    let other = shards.local.other_tenant().await.with_claims(|claims| claims.shard = 1);
    assert_eq!(other.put("a", "1").await.status, 201);

    shards.remote.put("news", "1").await;
    let mut feed = feeds.remove(0);
    let received = async { while !String::from_utf8_lossy(feed.frame().await.unwrap().unwrap().data_ref().unwrap()).contains("news") {} };
    timeout(TEST_TIMEOUT, received).await.unwrap();
    shards.local.port.relay.close();
    timeout(TEST_TIMEOUT, feed.collect()).await.unwrap().unwrap();
    assert_eq!(shards.relayed.get("news").await.status, 200);
}

#[tokio::test]
async fn earlier_tokens_share_permits_separate_from_the_newest() {
    // A DELETE never gets a response, so it holds its permit.
    let shards = Shards::with_handler(|port, request| match request.method().as_str() {
        "DELETE" => std::future::pending().boxed(),
        _ => port.handle(request).boxed(),
    })
    .await;
    let earlier = |tenants, generations, seconds| {
        shards.local.with_claims(|claims| {
            claims.shard = 1;
            claims.iat = claims.iat + 3_600 - seconds;
            claims.tid -= tenants;
            claims.r#gen -= generations;
        })
    };
    let revoked = earlier(0, 1, 0);
    assert_eq!(revoked.get("a").await.error(), (401, Code::TokenInvalid));
    let mut held = Box::pin(futures::future::join_all((0..4).map(|_| revoked.run("DELETE keys/a"))));
    assert!((&mut held).now_or_never().is_none());
    let others = async {
        assert_eq!(shards.relayed.put("a", "1").await.status, 201);
        for token in [earlier(0, 1, 0), earlier(0, 0, 7_200), earlier(1, 0, 0)] {
            assert_eq!(token.get("a").await.error(), (503, Code::Overloaded));
            assert_eq!(shards.relayed.get("a").await.body, "1");
        }
    };
    tokio::select! {
        _ = &mut held => panic!("the deletes must stay pending"),
        () = Box::pin(others) => {}
    }
    let [in_flight, refused] = shards.local.port.relay.metrics().map(|metric| format!("{metric:?}"));
    assert!(in_flight.contains("(4)") && refused.contains("(3)"), "{in_flight} {refused}");
}

#[tokio::test]
async fn request_takes_two_hops_at_most() {
    let Shards {
        local,
        relayed,
        servers: _servers,
        ..
    } = Shards::start().await;
    let mut request = relayed.request("PUT", "keys/a", &[], "1");
    request.extensions_mut().insert(Forwarded);
    let second = relayed.send(request).await;
    assert_eq!((second.status.as_u16(), second.header("kvfleet-shard")), (201, Some("1")));
    let mut request = relayed.request("PUT", "keys/a", &[("kvfleet-second-hop", "1")], "1");
    request.extensions_mut().insert(Forwarded);
    let again = relayed.send(request).await;
    // The addresses of shard 2 lead to shard 1.
    let misrouted = local.with_claims(|claims| claims.shard = 2).put("a", "1").await;
    for problem in [again.problem(), misrouted.problem()] {
        assert_eq!((problem.code, problem.outcome), (Code::NoLeader, Some(Outcome::NotApplied)));
    }
}

#[tokio::test]
async fn write_with_a_lost_response_is_not_retried() {
    let writes = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&writes);
    let shards = Shards::with_handler(move |port, request| {
        let is_first = request.method() == "DELETE" && count.fetch_add(1, Ordering::SeqCst) == 0;
        Box::pin(async move {
            let response = port.handle(request).await;
            if is_first {
                // Ends the connection's task, and with it the connection.
                std::panic::resume_unwind(Box::new(()));
            }
            response
        })
    })
    .await;
    let response = shards.relayed.run("DELETE keys/a").await;
    assert_eq!(writes.load(Ordering::SeqCst), 1);
    assert_eq!(response.problem().outcome, Some(Outcome::Unknown));
}

#[tokio::test]
async fn relay_fails_over_to_another_member() {
    let Shards { relayed, mut servers, .. } = Shards::start().await;
    relayed.put("a", "1").await;
    servers.remove(0).close().await;
    assert_eq!(relayed.get("a").await.body, "1");
    servers.remove(0).close().await;
    assert_eq!(relayed.get("a").await.error(), (503, Code::NoLeader));
    assert_eq!(relayed.put("a", "2").await.problem().outcome, Some(Outcome::NotApplied));
}

#[tokio::test]
async fn requests_end_when_the_remote_member_stops_responding() {
    let writes = Arc::new(AtomicUsize::new(0));
    let shards = Shards::with_handler(move |port, request| {
        writes.fetch_add(usize::from(request.method() == "PUT"), Ordering::SeqCst);
        match writes.load(Ordering::SeqCst) {
            0 => port.handle(request).boxed(),
            _ => std::future::pending().boxed(),
        }
    })
    .await;
    let feed = shards.feed().await.into_body();
    let response = timeout(TEST_TIMEOUT, shards.relayed.put("a", "1")).await.unwrap();
    assert_eq!(response.problem().outcome, Some(Outcome::Unknown));
    assert!(timeout(TEST_TIMEOUT, feed.collect()).await.unwrap().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relayed_requests_follow_the_same_http_rules() {
    let shards = Shards::start().await;
    let server = TestServer::for_client(shards.relayed.clone()).await;
    Box::pin(protocol::check_host(&server)).await;
    Box::pin(protocol::check_header_limit(&server)).await;
    Box::pin(protocol::check_get_with_body(&server)).await;
    Box::pin(protocol::check_head_of_empty_value(&server)).await;
    Box::pin(protocol::check_http_1_0_bodies_have_a_length(&server)).await;
    Box::pin(representations::check_many_metadata_entries(&server)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_relayed_upload_receives_its_refusal() {
    let shards = Shards::start().await;
    let revoked = shards.local.with_claims(|claims| {
        claims.shard = 1;
        claims.r#gen -= 1;
    });
    protocol::check_slow_refused_upload(&TestServer::for_client(revoked).await, "").await;
}

#[tokio::test]
async fn http2_request_with_a_large_head_is_forwarded() {
    let shards = Shards::start().await;
    let directory = shards.local.member.data_dir().join("tls");
    let port = Arc::clone(&shards.local.port);
    let tls = PortTls::new(None, DataTls::open(&directory, || TlsMode::Required).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let handler = move |request| Arc::clone(&port).handle(request);
    let _server = serve_with_tls(listener, ConnectionLimiter::new("data", 64), Some(tls), handler);
    let config = tls_client::config(&std::fs::read(directory.join("data-ca.crt")).unwrap(), &["h2"]);
    let mut connection = tls_client::Connection::tls(address, "localhost", config).await.unwrap();

    // As large as the longest token together with the largest metadata.
    let token = &shards.relayed.token;
    let padding = "x".repeat(24 << 10);
    let chunks = futures::stream::iter(["f", "ar"].map(Ok::<_, std::io::Error>));
    let put = tls_client::request("PUT", "/api/v1/tenants/acme/keys/a", token).header("x-padding", padding);
    assert_eq!(connection.fetch(put, Body::from_stream(chunks)).await.unwrap().status(), 201);
    assert_eq!(shards.remote.get("a").await.body, "far");
    for (method, expected) in [("GET", "far"), ("HEAD", "")] {
        let response = connection
            .fetch(tls_client::request(method, "/api/v1/tenants/acme/keys/a", token), "")
            .await
            .unwrap();
        assert!(
            response.body() == expected && response.headers()["content-length"] == "3",
            "{response:?}"
        );
    }
}
