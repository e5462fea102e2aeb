//! Tests refused requests on one HTTP/1 connection in memory, with simulated time.

use std::net::Ipv4Addr;

use http_body_util::BodyExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);
const CLOSE: &str = "connection: close";

struct TestConnection {
    client: DuplexStream,
    task: JoinHandle<()>,
    limiter: Arc<ConnectionLimiter>,
    stop: watch::Sender<Shutdown>,
}

/// Responds with the status in the path. Reads one frame of the body if the request has a query.
async fn respond(request: Request<Body>) -> Response {
    let (head, mut body) = request.into_parts();
    if head.uri.query().is_some() {
        body.frame().await;
    }
    Response::builder().status(&head.uri.path()[1..]).body(Body::empty()).unwrap()
}

impl TestConnection {
    async fn open() -> Self {
        Self::from_caller(Caller::Client).await
    }

    /// Opens the only connection that its port has a slot for.
    async fn from_caller(caller: Caller) -> Self {
        let (stream, client) = tokio::io::duplex(4 << 20);
        let (stop, stopped) = watch::channel(Shutdown::None);
        let limiter = ConnectionLimiter::new("data", 1);
        let slot = limiter.acquire_slot(Ipv4Addr::LOCALHOST.into()).await;
        let id = slot.id();
        let stream = TrackedStream::new(stream, Arc::clone(slot.activity()));
        let task = tokio::spawn(serve_requests(stream, caller, respond, Arc::default(), stopped, slot));
        limiter.set_task(id, task.abort_handle());
        TestConnection {
            client,
            task,
            limiter,
            stop,
        }
    }

    /// Opens a connection whose next refusal gets the longest delay.
    async fn flooded() -> Self {
        let mut connection = Self::open().await;
        for _ in 0..40 {
            connection.exchange("401", "\r\n").await;
        }
        connection
    }

    /// `rest` holds further headers, the empty line and the body.
    async fn send(&mut self, path: &str, rest: &str) {
        let request = format!("PUT /{path} HTTP/1.1\r\nhost: t\r\n{rest}");
        self.client.write_all(request.as_bytes()).await.unwrap();
    }

    async fn receive(&mut self) -> String {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let byte = timeout(Duration::from_secs(5), self.client.read_u8()).await;
            head.push(byte.unwrap().unwrap().into());
        }
        head
    }

    async fn exchange(&mut self, path: &str, rest: &str) -> String {
        self.send(path, rest).await;
        let head = self.receive().await;
        assert!(head.starts_with(&format!("HTTP/1.1 {} ", &path[..3])), "{head}");
        head
    }

    async fn assert_closed(mut self) {
        assert_eq!(self.client.read(&mut [0]).await.unwrap(), 0);
    }
}

fn with_length(body: &str) -> String {
    format!("content-length: {}\r\n\r\n{body}", body.len())
}

fn chunked(body: &str) -> String {
    format!("transfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len())
}

#[tokio::test(start_paused = true)]
async fn refused_write_keeps_its_connection() {
    let mut connection = TestConnection::open().await;
    let start = Instant::now();
    // The body must never be taken for a request.
    let request = "GET /500 HTTP/1.1\r\nhost: t\r\n\r\n";
    let largest = "x".repeat(1 << 20);
    let trailers = "transfer-encoding: chunked\r\n\r\n1\r\nx\r\n0\r\na: b\r\n\r\n".to_owned();
    for rest in [
        with_length(request),
        chunked(request),
        with_length(&largest),
        chunked(&largest),
        trailers,
    ] {
        for path in ["401", "413?partly", "429", "503"] {
            assert!(!connection.exchange(path, &rest).await.contains(CLOSE), "{path} {rest:.40}");
            connection.exchange("204", "\r\n").await;
        }
    }
    assert_eq!(start.elapsed(), Duration::ZERO);

    connection.send("429", "content-length: 4\r\n\r\n").await;
    sleep(100 * MILLISECOND).await;
    connection.client.write_all(b"late").await.unwrap();
    assert!(!connection.receive().await.contains(CLOSE));
    connection.exchange("204", "\r\n").await;
}

#[tokio::test(start_paused = true)]
async fn body_that_cannot_be_discarded_closes_the_connection() {
    let broken = "transfer-encoding: chunked\r\n\r\nzz\r\n";
    for (path, rest, waited_ms) in [
        ("429", "content-length: 1048577\r\n\r\n", 0),
        ("429", chunked(&"x".repeat(2 << 20)).as_str(), 0),
        ("429", "content-length: 1\r\nexpect: 100-continue\r\n\r\n", 0),
        ("429", "content-length: 1\r\nconnection: close\r\n\r\n", 0),
        ("429", "content-length: 2\r\n\r\nx", 500),
        ("429", broken, 0),
        ("400?partly", broken, 0),
        ("408", "content-length: 1\r\n\r\n", 0),
        ("200", "content-length: 1\r\n\r\n", 0),
    ] {
        let mut connection = TestConnection::open().await;
        let start = Instant::now();
        assert!(connection.exchange(path, rest).await.contains(CLOSE), "{path} {rest:.50}");
        connection.assert_closed().await;
        assert_eq!(start.elapsed().as_millis(), waited_ms, "{path} {rest:.50}");
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_flood_is_read_slowly() {
    let mut connection = TestConnection::open().await;
    let start = Instant::now();
    for _ in 0..1_000 {
        connection.send("429", &with_length("value")).await;
    }
    let mut refused = 0;
    while start.elapsed() < Duration::from_secs(10) {
        assert!(!connection.receive().await.contains(CLOSE));
        refused += 1;
    }
    assert!((55..=105).contains(&refused), "{refused}");
    assert!(connection.limiter.stats().delayed >= 35);
}

#[tokio::test(start_paused = true)]
async fn other_caller_on_a_flooded_connection_is_not_delayed() {
    let mut connection = TestConnection::flooded().await;
    let start = Instant::now();
    for path in ["200", "404", "503"] {
        connection.exchange(path, "\r\n").await;
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn member_is_never_delayed() {
    let mut connection = TestConnection::from_caller(Caller::Member).await;
    let start = Instant::now();
    for _ in 0..100 {
        assert!(!connection.exchange("429", &with_length("value")).await.contains(CLOSE));
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn waiting_refusal_can_be_shed() {
    for (mut connection, rest) in [
        (TestConnection::flooded().await, "\r\n"),
        (TestConnection::open().await, "content-length: 1\r\n\r\n"),
    ] {
        connection.send("401", rest).await;
        sleep(MILLISECOND).await;
        let start = Instant::now();
        connection.limiter.acquire_slot(Ipv4Addr::LOCALHOST.into()).await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        connection.assert_closed().await;
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_sends_a_delayed_refusal() {
    let mut connection = TestConnection::flooded().await;
    connection.send("401", "\r\n").await;
    sleep(MILLISECOND).await;
    Shutdown::Graceful.request(&connection.stop);
    timeout(256 * MILLISECOND, &mut connection.task).await.unwrap().unwrap();
    assert!(connection.receive().await.starts_with("HTTP/1.1 401 "));
    connection.assert_closed().await;
}
