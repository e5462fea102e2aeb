//! Tests of retries after a 429 with `Retry-After`.

mod records;
mod scripted;
mod session;
mod tls;
mod token;
mod transfer;

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use kvfleet_api::{Code, Problem};

use super::{Client, Error};

const RATE_LIMITED: &str = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nConnection: close\r\n";

/// Starts a server that responds with 429 `rejections` times, and then with 204.
fn server(rejections: usize) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move || {
        let body = serde_json::to_string(&Problem::new(Code::RateLimited, "slowly", "t")).unwrap();
        let rejection = format!("{RATE_LIMITED}Content-Length: {}\r\n\r\n{body}", body.len());
        let success = "HTTP/1.1 204 No Content\r\nKV-Existed: false\r\nConnection: close\r\n\r\n".to_owned();
        for response in std::iter::repeat_n(rejection, rejections).chain([success]) {
            let (mut stream, _) = listener.accept().unwrap();
            let mut head = Vec::new();
            let mut buffer = [0; 1024];
            while !head.ends_with(b"\r\n\r\n") {
                let read = stream.read(&mut buffer).unwrap();
                head.extend(buffer.iter().take(read));
            }
            stream.write_all(response.as_bytes()).unwrap();
        }
    };
    (address, std::thread::spawn(serve))
}

fn client(address: SocketAddr, retry_secs: u64) -> Client {
    let client = Client::new(&format!("http://{address}/api/v1/tenants/acme"), "token").unwrap();
    client.with_retries(Duration::from_secs(retry_secs))
}

#[tokio::test]
async fn rate_limited_request_is_retried_after_retry_after() {
    let (address, server) = server(2);
    let start = Instant::now();
    client(address, 30).delete("k").await.unwrap();
    assert!(start.elapsed() >= Duration::from_secs(2), "{:?}", start.elapsed());
    server.join().unwrap();
}

#[tokio::test]
async fn no_retry_if_retry_after_exceeds_deadline() {
    let (address, _server) = server(1);
    // A retry would succeed.
    let result = client(address, 1).delete("k").await;
    assert!(matches!(result, Err(Error::Refused(problem)) if problem.code == Code::RateLimited));
}
