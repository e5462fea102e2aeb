//! Message framing and connection management (RFC 9112), on a real socket. The `check_` functions also run through the relay.

use std::time::Duration;

use tokio::io::AsyncWriteExt;

use super::{
    server::{TestServer, read_response, read_to_close},
    *,
};

/// Sends `request` on a new connection and reads until the connection closes.
async fn exchange(server: &TestServer, request: &str) -> String {
    let mut stream = server.connect().await;
    stream.write_all(request.as_bytes()).await.unwrap();
    read_to_close(&mut stream).await
}

fn problem(response: &str) -> Problem {
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.contains("content-type: application/problem+json"), "{head}");
    assert!(head.contains("connection: close"), "{head}");
    let problem: Problem = serde_json::from_str(body).unwrap();
    assert!(head.starts_with(&format!("HTTP/1.1 {} ", problem.status)), "{head}");
    assert!(head.contains(&format!("traceparent: 00-{}-", problem.trace_id)), "{head}");
    problem
}

/// Uploads 1 MiB at 200 KiB/s, and reads only afterwards.
pub(super) async fn check_slow_refused_upload(server: &TestServer, headers: &str) {
    let mut stream = server
        .start_request("PUT", "a", &format!("content-length: 1048576\r\n{headers}"))
        .await;
    for _ in 0..32 {
        stream.write_all(&vec![0; 32 << 10]).await.unwrap();
        tokio::time::sleep(Duration::from_millis(160)).await;
    }
    assert_eq!(problem(&read_to_close(&mut stream).await).code, Code::TokenInvalid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_upload_receives_its_refusal() {
    let mut server = TestServer::start().await;
    server.client.token = "wrong".to_owned();
    // A client that sends `Expect: 100-continue` need not wait for the 100 response.
    tokio::join!(
        check_slow_refused_upload(&server, ""),
        check_slow_refused_upload(&server, "expect: 100-continue\r\n")
    );
}

pub(super) async fn check_host(server: &TestServer) {
    let token = &server.client.token;
    for (version, host, is_valid) in [
        ("1.1", "", false),
        ("1.1", "host: a\r\nhost: a\r\n", false),
        ("1.0", "host: a\r\nhost: b\r\n", false),
        ("1.1", "host: a, b\r\n", false),
        ("1.1", "host: a/b\r\n", false),
        ("1.1", "host: user@a\r\n", false),
        ("1.1", "host: a:port\r\n", false),
        ("1.0", "", true),
        ("1.1", "host:\r\n", true),
        ("1.1", "host: my_upstream\r\n", true),
        ("1.1", "host: [::1]\r\n", true),
        ("1.1", "host: [::1]:8080\r\n", true),
    ] {
        let request = format!("GET /api/v1/whoami HTTP/{version}\r\n{host}authorization: Bearer {token}\r\nconnection: close\r\n\r\n");
        let response = exchange(server, &request).await;
        let status = if is_valid { 200 } else { 400 };
        assert!(response.starts_with(&format!("HTTP/{version} {status} ")), "{host:?}: {response}");
        assert_eq!(response.contains(r#""pointer":"Host""#), !is_valid, "{response}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_needs_one_valid_host() {
    check_host(&TestServer::start().await).await;
}

pub(super) async fn check_header_limit(server: &TestServer) {
    // `TestServer::send_head` adds two headers.
    let headers = |count: usize| (2..count).map(|number| format!("kv-meta-{number}: 1\r\n")).collect::<String>();
    let mut stream = server.start_request("PUT", "limit", &headers(100)).await;
    assert!(read_response(&mut stream).await.starts_with("HTTP/1.1 201 "));
    // Exceed the limit on a reused connection, while the body is still being sent.
    let too_many = headers(100) + "content-length: 8000000\r\n";
    server.send_head(&mut stream, "PUT", "limit", &too_many).await;
    stream.write_all(&vec![0; 8_000_000]).await.unwrap();
    let refused = problem(&read_to_close(&mut stream).await);
    assert_eq!(
        (refused.status, refused.code, refused.limit),
        (431, Code::RequestTooLarge, Some(100))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_headers_get_a_problem_that_names_the_limit() {
    check_header_limit(&TestServer::start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_head_gets_a_problem() {
    let server = TestServer::start().await;
    let large = "x".repeat(200_000);
    let long = "x".repeat(70_000);
    let too_large = Code::RequestTooLarge;
    let malformed = (400, Code::InvalidParameter, None);
    for (head, expected) in [
        (format!("GET / HTTP/1.1\r\nx: {large}"), (431, too_large, Some(32 << 10))),
        (format!("GET /{long} HTTP/1.1"), (414, too_large, Some(32 << 10))),
        (format!("GET /{large} HTTP/1.1"), (414, too_large, Some(32 << 10))),
        ("GET /a key HTTP/1.1".to_owned(), malformed),
        ("PUT / HTTP/1.1\r\ncontent-length: ten".to_owned(), malformed),
    ] {
        let refused = problem(&exchange(&server, &format!("{head}\r\nhost: t\r\n\r\n")).await);
        assert_eq!((refused.status, refused.code, refused.limit), expected, "{head:.40}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_resembling_an_error_response_is_served_unchanged() {
    let server = TestServer::start().await;
    let value = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    server.client.put("a", value).await;
    let mut stream = server.start_request("GET", "a", "").await;
    assert!(read_response(&mut stream).await.ends_with(value));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_transfer_coding_is_refused() {
    let server = TestServer::start().await;
    for coding in ["gzip, chunked", "gzip\r\ntransfer-encoding: chunked"] {
        let mut stream = server.start_request("PUT", "a", &format!("transfer-encoding: {coding}\r\n")).await;
        stream.write_all(b"1\r\nx\r\n0\r\n\r\n").await.unwrap();
        let refused = problem(&read_response(&mut stream).await);
        assert_eq!((refused.status, refused.retryable), (501, false));
    }
    assert_eq!(server.client.get("a").await.status, 404);
}

/// The client sends all of its body before it reads. Request and response both exceed the socket buffers.
pub(super) async fn check_get_with_body(server: &TestServer) {
    let value = "v".repeat(1 << 20);
    for key in 0..6 {
        server.client.call("PUT", &format!("keys/large{key}"), &[], value.clone()).await;
    }
    let token = &server.client.token;
    for (path, end) in [("keys/large0", "vvv"), ("keys?prefix=large&max_bytes=8000000", "}")] {
        let head = format!("GET /api/v1/tenants/acme/{path} HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {token}\r\n");
        // A debug build on a busy machine takes seconds to encode the page.
        let request = format!(
            "{head}kv-timeout: 60s\r\ncontent-length: 30000000\r\n\r\n{}",
            "x".repeat(30_000_000)
        );
        let response = tokio::time::timeout(TEST_TIMEOUT, exchange(server, &request)).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("connection: close"), "{head}");
        assert!(body.len() >= value.len() && body.ends_with(end), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn get_with_a_large_body_is_served_and_announces_the_close() {
    check_get_with_body(&TestServer::start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_stays_open_after_a_fully_read_body() {
    let server = TestServer::start().await;
    let mut stream = server.connect().await;
    for (headers, body, status) in [
        ("content-length: 1\r\n", "x", 201),
        ("transfer-encoding: chunked\r\n", "1\r\nx\r\n0\r\n\r\n", 204),
        ("transfer-encoding: Chunked\r\nif-none-match: *\r\n", "1\r\nx\r\n0\r\n\r\n", 412),
    ] {
        server.send_head(&mut stream, "PUT", "a", headers).await;
        stream.write_all(body.as_bytes()).await.unwrap();
        let response = read_response(&mut stream).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
        assert!(!response.contains("connection: close"), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_stays_open_after_a_refused_write() {
    let mut server = TestServer::start().await;
    let mut stream = server.connect().await;
    for (token, status) in [("forged".to_owned(), 401), (server.client.token.clone(), 201)] {
        server.client.token = token;
        // One write, so that the body cannot be late on a busy machine.
        let head = format!(
            "PUT /api/v1/tenants/acme/keys/a HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {}",
            server.client.token
        );
        stream
            .write_all(format!("{head}\r\ncontent-length: 1\r\n\r\nx").as_bytes())
            .await
            .unwrap();
        let response = read_response(&mut stream).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
        assert!(!response.contains("connection: close"), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_1_0_response_announces_the_close() {
    let server = TestServer::start().await;
    let token = &server.client.token;
    for (path, headers) in [("usage", ""), ("usage", "connection: keep-alive\r\ncontent-length: 5\r\n")] {
        let request = format!("GET /api/v1/tenants/acme/{path} HTTP/1.0\r\nauthorization: Bearer {token}\r\n{headers}\r\n");
        let response = exchange(&server, &request).await;
        assert!(response.contains("connection: close\r\n"), "{path} {headers}: {response}");
    }

    // A feed has no length.
    let headers = format!("authorization: Bearer {token}\r\nconnection: keep-alive\r\naccept: application/x-ndjson\r\n");
    let mut stream = server.connect().await;
    let request = format!("GET /api/v1/tenants/acme/changes HTTP/1.0\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let head = read_response(&mut stream).await;
    assert!(
        head.starts_with("HTTP/1.0 200 ") && head.contains("connection: close\r\n"),
        "{head}"
    );
}

pub(super) async fn check_http_1_0_bodies_have_a_length(server: &TestServer) {
    let value = "compressible ".repeat(20_000);
    let text = [("content-type", "text/plain")];
    server.client.call("PUT", "keys/large", &text, value.clone()).await;
    let get = async |path: &str| {
        let headers = format!("authorization: Bearer {}\r\naccept-encoding: gzip\r\n", server.client.token);
        exchange(server, &format!("GET /api/v1/tenants/acme/{path} HTTP/1.0\r\n{headers}\r\n")).await
    };

    let read = get("keys/large").await;
    let (head, body) = read.split_once("\r\n\r\n").unwrap();
    assert!(
        head.contains(&format!("content-length: {}", value.len())) && body == value,
        "{head}"
    );

    let export = get("export").await;
    let (head, body) = export.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.0 400 "), "{head}");
    assert!(body.contains("proxy_http_version 1.1"), "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_1_0_gets_no_body_whose_abort_would_look_whole() {
    check_http_1_0_bodies_have_a_length(&TestServer::start().await).await;
}

pub(super) async fn check_head_of_empty_value(server: &TestServer) {
    server.client.put("empty", "").await;
    let mut heads = Vec::new();
    for method in ["GET", "HEAD"] {
        let response = read_to_close(&mut server.start_request(method, "empty", "connection: close\r\n").await).await;
        let mut lines: Vec<_> = response
            .lines()
            .filter(|line| !line.starts_with("date"))
            .map(str::to_owned)
            .collect();
        lines.sort();
        assert!(response.contains("content-length: 0\r\n"), "{method}: {response}");
        heads.push(lines);
    }
    assert_eq!(heads[0], heads[1]);
    let unchanged = read_to_close(
        &mut server
            .start_request("HEAD", "empty", "connection: close\r\nif-none-match: *\r\n")
            .await,
    )
    .await;
    assert!(unchanged.starts_with("HTTP/1.1 304 ") && !unchanged.contains("content-length"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_of_an_empty_value_has_the_headers_of_get() {
    check_head_of_empty_value(&TestServer::start().await).await;
}
