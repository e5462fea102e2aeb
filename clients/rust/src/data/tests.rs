//! What the client does with a refusal that says when to come back.

mod records;
mod scripted;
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

const REFUSED: &str = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nConnection: close\r\n";

/// Answers so many requests with 429, and then one with 204.
fn server(refusals: usize) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move || {
        let body = serde_json::to_string(&Problem::new(Code::RateLimited, "slowly", "t")).unwrap();
        let refused = format!("{REFUSED}Content-Length: {}\r\n\r\n{body}", body.len());
        let done = "HTTP/1.1 204 No Content\r\nKV-Existed: false\r\nConnection: close\r\n\r\n".to_owned();
        for answer in std::iter::repeat_n(refused, refusals).chain([done]) {
            let (mut stream, _) = listener.accept().unwrap();
            let mut head = Vec::new();
            let mut part = [0; 1024];
            while !head.ends_with(b"\r\n\r\n") {
                let read = stream.read(&mut part).unwrap();
                head.extend(part.iter().take(read));
            }
            stream.write_all(answer.as_bytes()).unwrap();
        }
    };
    (address, std::thread::spawn(serve))
}

fn client(address: SocketAddr, within: u64) -> Client {
    let client = Client::new(&format!("http://{address}/api/v1/tenants/acme"), "token").unwrap();
    client.repeating(Duration::from_secs(within))
}

#[tokio::test]
async fn a_refusal_for_the_rate_is_waited_out_as_long_as_the_server_says() {
    let (address, server) = server(2);
    let begun = Instant::now();
    client(address, 30).delete("k").await.unwrap();
    assert!(begun.elapsed() >= Duration::from_secs(2), "{:?}", begun.elapsed());
    server.join().unwrap();
}

#[tokio::test]
async fn a_wait_beyond_the_deadline_is_not_begun() {
    let (address, _server) = server(1);
    // If it were, the second answer would be good.
    let refused = client(address, 1).delete("k").await;
    assert!(matches!(refused, Err(Error::Refused(problem)) if problem.code == Code::RateLimited));
}
