//! A mock server with scripted responses, for cases that only a proxy or a broken connection produces.

use std::sync::{Arc, Mutex};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use crate::data::Client;

/// A received request. The head is in lower case.
#[derive(Clone, Debug)]
pub struct Request {
    pub head: String,
    pub body: String,
}

/// Sends one response on each connection, in order.
pub struct Server {
    pub endpoint: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub async fn start(responses: impl IntoIterator<Item = String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}/api/v1/tenants/acme", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        let responses = Vec::from_iter(responses);
        tokio::spawn(async move {
            for response in responses {
                let mut connection = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    assert_ne!(connection.read_line(&mut head).await.unwrap(), 0);
                }
                let head = head.to_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                let mut body = vec![0; length.unwrap_or(0)];
                connection.read_exact(&mut body).await.unwrap();
                let body = String::from_utf8(body).unwrap();
                received.lock().unwrap().push(Request { head, body });
                connection.write_all(response.as_bytes()).await.unwrap();
            }
        });
        Server { endpoint, requests }
    }

    pub fn client(&self) -> Client {
        self.retrying_client().without_retries()
    }

    pub fn retrying_client(&self) -> Client {
        Client::new(&self.endpoint, "t").unwrap()
    }

    /// Returns the rest of the head's line that starts with `prefix`, for each request that has it.
    pub fn head_lines(&self, prefix: &str) -> Vec<String> {
        let value = |request: &Request| Some(request.head.lines().find_map(|line| line.strip_prefix(prefix))?.to_owned());
        self.requests().iter().filter_map(value).collect()
    }

    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }
}

pub fn response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    let length = body.len();
    format!("HTTP/1.1 {status} Status\r\nconnection: close\r\n{headers}content-length: {length}\r\n\r\n{body}")
}
