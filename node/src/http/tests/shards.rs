//! Two members as two shards, each with a tenant `acme` of the same id: a request with a token for shard 1 enters at shard 0.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use axum::{body::Body, extract::Request, response::Response};
use futures::{FutureExt, future::BoxFuture};
use http_body_util::BodyExt;
use kvfleet_api::{Code, error::Outcome};
use tokio::{net::TcpListener, time::timeout};

use super::{Client, LIMIT, Port, Relay, Requests, protocol, representations, server::Served};
use crate::{
    auth::tests::CLUSTER,
    http::{
        Server,
        relay::{Addresses, Forwarded},
        serve_with_members,
    },
    net::{connections::Roster, tls::TlsDirectory},
    standalone::certificates,
};

struct Shards {
    /// Of shard 0's tenant, at shard 0.
    near: Client,
    /// Of shard 1's tenant, at shard 1.
    far: Client,
    /// Of shard 1's tenant, at shard 0.
    through: Client,
    /// Shard 1 answers at two addresses.
    servers: Vec<Server>,
}

impl Shards {
    async fn start() -> Self {
        Shards::with(|port, request| port.answer(request).boxed()).await
    }

    async fn with(answer: impl Fn(Arc<Port>, Request) -> BoxFuture<'static, Response> + Clone + Send + Sync + 'static) -> Self {
        let (near, far) = tokio::join!(Box::pin(Client::levelled()), Box::pin(Client::levelled()));
        let directory = near.member.home().join("tls");
        certificates::write(&directory, CLUSTER, &[]).unwrap();
        let tls = TlsDirectory::open(&directory, CLUSTER).unwrap();
        let port = |of: &Client, relay| {
            Arc::new(Port {
                app: of.member.app.clone(),
                auth: near.member.auth.clone(),
                relay,
                requests: Requests::default(),
                name: of.port.name.clone(),
                spans: None,
            })
        };
        let far_port = port(&far, Relay::new(1, None, 0));
        let (mut servers, mut addresses) = (Vec::new(), Vec::new());
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap().to_string());
            let (port, answer) = (Arc::clone(&far_port), answer.clone());
            let answer = move |request| answer(Arc::clone(&port), request);
            servers.push(serve_with_members(listener, Roster::new("data", 64), Some(tls.clone()), answer));
        }
        let addresses: Addresses = Box::new(move |_| addresses.clone());
        let near_port = port(&near, Relay::new(0, Some((addresses, tls)), 10));
        let near = Client { port: near_port, ..near };
        // Good for both tenants in all but the shard.
        let through = near.claiming(|claims| (claims.shard, claims.iat) = (1, claims.iat + 3_600));
        let far = Client {
            port: far_port,
            token: through.token.clone(),
            ..far
        };
        Shards {
            near,
            far,
            through,
            servers,
        }
    }

    async fn feed(&self) -> Response {
        let request = self.through.request("GET", "changes", &[("accept", "application/x-ndjson")], "");
        Arc::clone(&self.through.port).answer(request).await
    }
}

#[tokio::test]
async fn a_token_opens_its_own_shard_and_never_the_same_id_on_another() {
    let Shards {
        near,
        far,
        through,
        servers: _servers,
    } = Shards::start().await;
    assert_eq!(near.put("a", "near").await.status, 201);
    assert_eq!(through.get("a").await.refused(), (404, Code::KeyNotFound));
    assert_eq!(through.put("a", "far").await.status, 201);
    assert_eq!(far.get("a").await.body, "far");
    assert_eq!(near.get("a").await.body, "near");
    assert_eq!(through.ask("HEAD keys/a").await.header("content-length"), Some("3"));
    assert_eq!(through.ask("GET /api/v1/whoami").await.json()["tenant"], "acme");

    near.other().await;
    let (wrong, missing) = (through.at("other").get("a").await, through.at("none").get("a").await);
    assert_eq!(wrong.refused(), (403, Code::TenantForbidden));
    assert_eq!(wrong.problem().detail, missing.problem().detail);

    through.put("b", "far").await;
    let page = through.ask("GET keys?limit=1").await.json();
    let next = format!("GET keys?cursor={}", page["cursor"].as_str().unwrap());
    assert_eq!(through.ask(&next).await.status, 200);
    assert_eq!(near.ask(&next).await.refused(), (400, Code::InvalidCursor));
    assert_eq!(
        far.ask("GET /shards/1").await.refused(),
        (404, Code::RouteNotFound),
        "only for members"
    );
}

#[tokio::test]
async fn a_token_without_a_shard_opens_another_shard_only_where_nothing_is_forwarded() {
    let Shards { near, far, .. } = Shards::start().await;
    assert_eq!(far.put("a", "far").await.status, 201);
    let without_shard = Client {
        token: near.claiming(|claims| claims.iat += 3_600).token,
        ..far
    };
    assert_eq!(without_shard.get("a").await.body, "far");

    let mut forwarded = without_shard.request("GET", "keys/a", &[], "");
    forwarded.extensions_mut().insert(Forwarded);
    assert_eq!(Arc::clone(&without_shard.port).answer(forwarded).await.status(), 503);

    let tls = TlsDirectory::open(&near.member.home().join("tls"), CLUSTER).unwrap();
    let nobody: Addresses = Box::new(|_| Vec::new());
    let port = Arc::new(Port {
        app: without_shard.member.app.clone(),
        auth: near.member.auth.clone(),
        relay: Relay::new(1, Some((nobody, tls)), 10),
        requests: Requests::default(),
        name: without_shard.port.name.clone(),
        spans: None,
    });
    let forwarding = Client { port, ..without_shard };
    assert_eq!(forwarding.get("a").await.refused(), (503, Code::NoLeader));
}

#[tokio::test]
async fn bodies_are_streamed_both_ways() {
    let Shards {
        far,
        through,
        servers: _servers,
        ..
    } = Shards::start().await;
    let value = "v".repeat(500_000);
    assert_eq!(through.call("PUT", "keys/a", &[], value.clone()).await.status, 201);
    let exported = through.ask("GET export").await.body;
    through.ask("DELETE keys/a").await;
    let parts: Vec<std::io::Result<Vec<u8>>> = exported.chunks(10_000).map(|part| Ok(part.to_vec())).collect();
    let body = Body::from_stream(futures::stream::iter(parts));
    let imported = through
        .call("POST", "import", &[("content-type", "application/x-ndjson")], body)
        .await;
    assert_eq!(imported.json()["imported"], 1);
    assert_eq!(far.get("a").await.body, value);
    let too_large = through.call("PUT", "keys/a", &[], vec![0; 9 << 20]).await;
    assert_eq!(too_large.refused(), (413, Code::ValueTooLarge));
    assert_eq!(through.get("a").await.body, value);
}

#[tokio::test]
async fn feeds_flow_take_only_their_tenants_share_and_end_with_the_member() {
    let shards = Shards::start().await;
    let mut feeds = Vec::new();
    for _ in 0..4 {
        let feed = shards.feed().await;
        assert_eq!(feed.status(), 200);
        feeds.push(feed.into_body());
    }
    assert_eq!(shards.through.get("a").await.refused(), (503, Code::Overloaded));
    shards.far.other().await;
    let other = shards.near.other().await.claiming(|claims| claims.shard = 1);
    assert_eq!(other.put("a", "1").await.status, 201);

    shards.far.put("news", "1").await;
    let mut feed = feeds.remove(0);
    let told = async { while !String::from_utf8_lossy(feed.frame().await.unwrap().unwrap().data_ref().unwrap()).contains("news") {} };
    timeout(LIMIT, told).await.unwrap();
    shards.near.port.relay.close();
    timeout(LIMIT, feed.collect()).await.unwrap().unwrap();
    assert_eq!(shards.through.get("news").await.status, 200);
}

#[tokio::test]
async fn earlier_tokens_share_their_places_and_take_none_of_the_newest() {
    // A deletion is never answered, so it keeps its place.
    let shards = Shards::with(|port, request| match request.method().as_str() {
        "DELETE" => std::future::pending().boxed(),
        _ => port.answer(request).boxed(),
    })
    .await;
    let earlier = |tenants, generations, seconds| {
        shards.near.claiming(|claims| {
            (claims.shard, claims.iat) = (1, claims.iat + 3_600 - seconds);
            (claims.tid, claims.r#gen) = (claims.tid - tenants, claims.r#gen - generations);
        })
    };
    let revoked = earlier(0, 1, 0);
    assert_eq!(revoked.get("a").await.refused(), (401, Code::TokenInvalid));
    let mut held = Box::pin(futures::future::join_all((0..4).map(|_| revoked.ask("DELETE keys/a"))));
    assert!((&mut held).now_or_never().is_none());
    let others = async {
        assert_eq!(shards.through.put("a", "1").await.status, 201);
        for token in [earlier(0, 1, 0), earlier(0, 0, 7_200), earlier(1, 0, 0)] {
            assert_eq!(token.get("a").await.refused(), (503, Code::Overloaded));
            assert_eq!(shards.through.get("a").await.body, "1");
        }
    };
    tokio::select! {
        _ = &mut held => panic!("the deletions were answered"),
        () = Box::pin(others) => {}
    }
    let [under_way, refused] = shards.near.port.relay.figures().map(|figure| format!("{figure:?}"));
    assert!(under_way.contains("(4)") && refused.contains("(3)"), "{under_way} {refused}");
}

#[tokio::test]
async fn a_request_takes_one_hop_at_most() {
    let Shards {
        near,
        through,
        servers: _servers,
        ..
    } = Shards::start().await;
    let mut request = through.request("PUT", "keys/a", &[], "1");
    request.extensions_mut().insert(Forwarded);
    let again = through.send(request).await;
    // Shard 1 answers at the addresses of shard 2.
    let astray = near.claiming(|claims| claims.shard = 2).put("a", "1").await;
    for problem in [again.problem(), astray.problem()] {
        assert_eq!((problem.code, problem.outcome), (Code::NoLeader, Some(Outcome::NotApplied)));
    }
}

#[tokio::test]
async fn a_write_whose_answer_is_lost_is_not_repeated() {
    let writes = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&writes);
    let shards = Shards::with(move |port, request| {
        let is_first = request.method() == "DELETE" && count.fetch_add(1, Ordering::SeqCst) == 0;
        Box::pin(async move {
            let answer = port.answer(request).await;
            if is_first {
                // Ends the connection's task, and with it the connection.
                std::panic::resume_unwind(Box::new(()));
            }
            answer
        })
    })
    .await;
    let answer = shards.through.ask("DELETE keys/a").await;
    assert_eq!(writes.load(Ordering::SeqCst), 1);
    assert_eq!(answer.problem().outcome, Some(Outcome::Unknown));
}

#[tokio::test]
async fn another_member_answers_when_one_has_gone() {
    let Shards { through, mut servers, .. } = Shards::start().await;
    through.put("a", "1").await;
    servers.remove(0).close().await;
    assert_eq!(through.get("a").await.body, "1");
    servers.remove(0).close().await;
    assert_eq!(through.get("a").await.refused(), (503, Code::NoLeader));
    assert_eq!(through.put("a", "2").await.problem().outcome, Some(Outcome::NotApplied));
}

#[tokio::test]
async fn requests_end_when_their_member_falls_silent() {
    let writes = Arc::new(AtomicUsize::new(0));
    let shards = Shards::with(move |port, request| {
        writes.fetch_add(usize::from(request.method() == "PUT"), Ordering::SeqCst);
        match writes.load(Ordering::SeqCst) {
            0 => port.answer(request).boxed(),
            _ => std::future::pending().boxed(),
        }
    })
    .await;
    let feed = shards.feed().await.into_body();
    let answer = timeout(LIMIT, shards.through.put("a", "1")).await.unwrap();
    assert_eq!(answer.problem().outcome, Some(Outcome::Unknown));
    assert!(timeout(LIMIT, feed.collect()).await.unwrap().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relayed_requests_follow_the_same_http_rules() {
    let shards = Shards::start().await;
    let served = Served::of(shards.through.clone()).await;
    Box::pin(protocol::check_host(&served)).await;
    Box::pin(protocol::check_header_limit(&served)).await;
    Box::pin(protocol::check_get_with_body(&served)).await;
    Box::pin(protocol::check_head_of_empty_value(&served)).await;
    Box::pin(representations::check_many_metadata_entries(&served)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_relayed_upload_receives_its_refusal() {
    let shards = Shards::start().await;
    let revoked = shards.near.claiming(|claims| (claims.shard, claims.r#gen) = (1, claims.r#gen - 1));
    protocol::check_slow_refused_upload(&Served::of(revoked).await, "").await;
}
