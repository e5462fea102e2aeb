//! Tests of the server on a real socket: oversized and incomplete requests, idle connections and shutdown.

use std::time::Duration;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use super::*;
use crate::{http::serve, net::connections::ConnectionLimiter};

pub(super) struct TestServer {
    pub(super) client: Client,
    server: crate::http::Server,
    address: std::net::SocketAddr,
}

impl TestServer {
    pub(super) async fn start() -> Self {
        // The default limits allow values of up to 1 MiB.
        Self::for_client(Client::new().await).await
    }

    /// Serves the client's data port on a loopback socket.
    pub(super) async fn for_client(client: Client) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let port = Arc::clone(&client.port);
        let server = serve(listener, ConnectionLimiter::new("data", 64), port.handler());
        TestServer { client, server, address }
    }

    pub(super) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    pub(super) async fn send_head(&self, stream: &mut TcpStream, method: &str, key: &str, headers: &str) {
        let token = &self.client.token;
        let head =
            format!("{method} /api/v1/tenants/acme/keys/{key} HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {token}\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
    }

    /// Opens a connection and sends a request head.
    pub(super) async fn start_request(&self, method: &str, key: &str, headers: &str) -> TcpStream {
        let mut stream = self.connect().await;
        self.send_head(&mut stream, method, key, headers).await;
        stream
    }
}

/// Reads until the connection is closed.
pub(super) async fn read_to_close(stream: &mut TcpStream) -> String {
    let mut all = Vec::new();
    timeout(TEST_TIMEOUT, stream.read_to_end(&mut all)).await.unwrap().unwrap();
    String::from_utf8_lossy(&all).into_owned()
}

/// Reads one response that has a `content-length` or no body.
pub(super) async fn read_response(stream: &mut TcpStream) -> String {
    let mut all = Vec::new();
    timeout(TEST_TIMEOUT, async {
        loop {
            let mut chunk = [0; 4_096];
            let length = stream.read(&mut chunk).await.unwrap();
            all.extend_from_slice(&chunk[..length]);
            let text = String::from_utf8_lossy(&all);
            if let Some((head, body)) = text.split_once("\r\n\r\n") {
                let content_length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                if body.len() >= content_length.unwrap_or(0) {
                    return;
                }
            }
            assert_ne!(length, 0, "closed after {text}");
        }
    })
    .await
    .unwrap();
    String::from_utf8(all).unwrap()
}

/// A client that sends far more than the limit before it reads still receives the error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_body_is_refused_while_it_streams() {
    let server = TestServer::start().await;
    for framing in ["content-length: 20000000\r\n", "transfer-encoding: chunked\r\n"] {
        let mut stream = server.start_request("PUT", "large", framing).await;
        let mut chunk = "x".repeat(100_000);
        if framing.starts_with("transfer") {
            chunk = format!("{:x}\r\n{chunk}\r\n", chunk.len());
        }
        for _ in 0..50 {
            stream.write_all(chunk.as_bytes()).await.unwrap();
        }
        let response = read_response(&mut stream).await;
        assert!(response.starts_with("HTTP/1.1 413 "), "{framing}: {response}");
        for part in ["\"value-too-large\"", "connection: close"] {
            assert!(response.contains(part), "{response}");
        }
        // The server closes the connection even if the client sends nothing more.
        read_to_close(&mut stream).await;
    }
    assert_eq!(server.client.get("large").await.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expect_continue_is_refused_before_the_body_is_sent() {
    let server = TestServer::start().await;
    let large = "content-length: 20000000\r\nexpect: 100-continue\r\n";
    let mut stream = server.start_request("PUT", "large", large).await;
    let response = read_to_close(&mut stream).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");

    let small = "content-length: 2\r\nexpect: 100-continue\r\nconnection: close\r\n";
    let mut stream = server.start_request("PUT", "small", small).await;
    let mut interim = [0; 25];
    timeout(TEST_TIMEOUT, stream.read_exact(&mut interim)).await.unwrap().unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"ok").await.unwrap();
    assert!(read_to_close(&mut stream).await.starts_with("HTTP/1.1 201 "));
}

/// A draining server sets `connection: close` on every response, still accepts connections, and stops when no request is in progress.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_shuts_down_gracefully() {
    let served = TestServer::start().await;
    let mut reused = served.start_request("PUT", "a", "content-length: 1\r\n").await;
    reused.write_all(b"1").await.unwrap();
    let first = read_response(&mut reused).await;
    assert!(first.starts_with("HTTP/1.1 201 "), "{first}");
    assert!(!first.contains("connection: close"), "{first}");
    let mut idle = served.connect().await;

    served.server.close_connections();
    served.send_head(&mut reused, "GET", "a", "").await;
    assert!(read_to_close(&mut reused).await.contains("connection: close"));
    let mut new = served.start_request("GET", "a", "").await;
    let last = read_to_close(&mut new).await;
    assert!(last.starts_with("HTTP/1.1 200 ") && last.contains("connection: close"), "{last}");

    // This request stays in progress until its body is sent.
    let mut slow = served.start_request("PUT", "b", "content-length: 1\r\n").await;
    // A response on a later connection proves that the server accepted `slow` before the shutdown.
    read_to_close(&mut served.start_request("GET", "b", "").await).await;
    let TestServer { client, server, address } = served;
    let mut closing = tokio::spawn(server.close());
    read_to_close(&mut idle).await;
    assert!(
        timeout(Duration::from_millis(200), &mut closing).await.is_err(),
        "a request is in progress"
    );
    slow.write_all(b"2").await.unwrap();
    assert!(read_to_close(&mut slow).await.starts_with("HTTP/1.1 201 "));
    timeout(TEST_TIMEOUT, closing).await.unwrap().unwrap();
    assert!(TcpStream::connect(address).await.is_err(), "the listener is closed");
    assert_eq!(client.get("b").await.body, "2");
}

/// A silent client or an unfinished head cannot hold a connection open, but occasional requests can. Tokio's clock is paused, so the test
/// takes no real time.
#[tokio::test(start_paused = true)]
async fn idle_connection_is_closed_within_90_seconds() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let _server = serve(listener, ConnectionLimiter::new("data", 64), async |_| {
        axum::response::Response::new(Body::from("x"))
    });
    let limits = Duration::from_secs(75)..=Duration::from_secs(91);
    for sent in ["", "GET / HTTP/1.1\r\nhost:"] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();
        let started = tokio::time::Instant::now();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        assert!(limits.contains(&started.elapsed()), "{sent:?}: {:?}", started.elapsed());
    }
    let mut stream = TcpStream::connect(address).await.unwrap();
    for _ in 0..4 {
        tokio::time::sleep(Duration::from_secs(70)).await;
        stream.write_all(b"GET / HTTP/1.1\r\nhost: t\r\n\r\n").await.unwrap();
        let mut chunk = [0; 4_096];
        let length = stream.read(&mut chunk).await.unwrap();
        assert!(chunk[..length].starts_with(b"HTTP/1.1 200 "), "{length} bytes");
    }
    let started = tokio::time::Instant::now();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
    assert!(limits.contains(&started.elapsed()), "after responses: {:?}", started.elapsed());
}
