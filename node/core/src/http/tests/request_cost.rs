//! Tests of the shortcuts that keep a put and a get cheap.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Builder,
};

use super::{
    server::{TestServer, read_response},
    *,
};
use crate::{
    auth::tests::{Signer, write_keys},
    metering::slow_log::SLOW_THRESHOLD,
    state::TenantId,
};

/// The additional allocations of a request that enters the slow log.
const SLOW_LOG_ALLOCATIONS: u64 = 6;

fn raw_request(method: &str, token: &str, body: &str) -> String {
    format!(
        "{method} /api/v1/tenants/acme/keys/a HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {token}\r\n\
         content-type: application/octet-stream\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Counts the allocations of the thread that serves the connection, including hyper's. The member runs on other threads. A delay or a cache
/// miss only adds allocations, so the test takes the minimum of many requests. Slow requests count only if all were slow.
#[test]
fn put_and_get_stay_within_their_allocations() {
    let member = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let port = Builder::new_current_thread().enable_all().build().unwrap();
    let server = port.block_on(TestServer::for_client(member.block_on(Client::new())));
    let mut stream = port.block_on(server.connect());
    let mut allocations = |method, body: &str, status: &str| {
        let request = raw_request(method, &server.client.token, body);
        let counts = (0..30).filter_map(|_| {
            let mut response = [0; 4_096];
            let exchange = async {
                stream.write_all(request.as_bytes()).await.unwrap();
                // The server runs on this thread, so it has written the whole response before this read.
                assert_ne!(stream.read(&mut response).await.unwrap(), 0);
            };
            let started = std::time::Instant::now();
            let count = allocation_counter::measure(|| port.block_on(exchange)).count_total;
            let is_slow = started.elapsed() >= SLOW_THRESHOLD;
            response.starts_with(status.as_bytes()).then_some((is_slow, count))
        });
        let (is_slow, count) = counts.min().unwrap();
        if is_slow { count - SLOW_LOG_ALLOCATIONS } else { count }
    };
    let put = allocations("PUT", &"v".repeat(256), "HTTP/1.1 204");
    let get = allocations("GET", "", "HTTP/1.1 200");
    println!("{put} allocations per put, {get} per get");
    assert!((1..=20).contains(&put) && (1..=12).contains(&get));
}

#[tokio::test]
async fn body_that_arrives_with_its_head_needs_no_wait_slot() {
    let server = TestServer::start().await;
    let _slots = server.client.member.app.take_all_wait_slots(TenantId(1));
    let mut stream = server.connect().await;
    let request = raw_request("PUT", &server.client.token, "v");
    stream.write_all(request.as_bytes()).await.unwrap();
    let response = read_response(&mut stream).await;
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
}

#[tokio::test]
async fn rotation_applies_to_the_next_request_of_a_connection() {
    let client = Client::new().await;
    let connection = Arc::clone(&client.port).handler();
    let status = async |client: &Client, method| connection(client.request(method, "keys/a", &[], "")).await.status();
    assert_eq!(status(&client, "PUT").await, 201);
    client.member.tenant("acme", 3, TenantLimits::default()).await;
    assert_eq!(status(&client, "PUT").await, 401);
    assert_eq!(status(&client, "GET").await, 401);
    assert_eq!(status(&client.with_claims(|_| {}), "GET").await, 200);
}

#[tokio::test]
async fn put_is_refused_if_its_signing_key_is_removed_during_the_upload() {
    let client = Client::new().await;
    let member = Arc::clone(&client.member);
    let body = futures::stream::once(async move {
        write_keys(&member.data_dir().join("jwks.json"), &[&Signer::new("another")]);
        assert!(member.auth.report().errors.is_empty());
        Ok::<_, std::io::Error>("v")
    });
    let response = client.call("PUT", "keys/a", &[], Body::from_stream(body)).await;
    assert_eq!(response.error(), (401, Code::TokenInvalid));
}

/// The lengths lie on both sides of the size up to which head and body are joined.
#[tokio::test]
async fn response_has_its_value_and_no_header_of_an_earlier_request() {
    let server = TestServer::start().await;
    for length in [1, 1_700, 2_048] {
        let value = "v".repeat(length);
        assert!(server.client.call("PUT", "keys/a", &[], value.clone()).await.status.is_success());
        let response = read_response(&mut server.start_request("GET", "a", "").await).await;
        assert_eq!(response.split_once("\r\n\r\n").unwrap().1, value);
        assert!(!response.contains("authorization"), "{response}");
    }
}
