//! A minimal HTTP client that exposes exactly what the server sent.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    sync::Arc,
};

use anyhow::Context;
use kvfleet_harness::{group::GroupConfig, wait};
use kvfleet_identity::TlsMaterial;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;

use crate::member::{TIMEOUT, eventually};

/// A `kv-timeout` that outlasts a stall of a busy machine.
pub const LONG_DEADLINE: &str = "40s";

/// Repeats a request while it gets no response, or an error that an election or a stall can cause.
#[track_caller]
pub fn retry(send: impl Fn() -> io::Result<Response>) -> Response {
    let is_final = |response: &Response| !matches!(response.status, 503 | 504) || response.json()["code"] == "quarantined";
    let mut last = None;
    let response = wait::blocking(2 * TIMEOUT, || last.insert(send()).as_ref().ok().cloned().filter(is_final));
    response
        .with_context(|| format!("{:?}", last.map(|last| last.map(|response| response.text()))))
        .unwrap()
}

#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl Response {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("no JSON ({error}): {self:?}"))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().skip(1).filter_map(|line| line.split_once(": "));
        lines.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Asserts that this is an error response with the given status and code.
    #[track_caller]
    pub fn assert_refused(&self, status: u16, code: &str) {
        assert_eq!((self.status, self.json()["code"].as_str()), (status, Some(code)), "{}", self.text());
    }

    /// Asserts that this is an error response with the given status, about the given field.
    #[track_caller]
    pub fn assert_problem(&self, status: u16, pointer: &str) {
        let problem = self.json();
        assert_eq!((self.status, problem["pointer"].as_str()), (status, Some(pointer)), "{problem}");
    }

    /// Parses the value of a metric from a metrics response.
    #[track_caller]
    pub fn metric(&self, name: &str) -> u64 {
        let text = self.text();
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = line.unwrap_or_else(|| panic!("{name} is missing in:\n{text}"));
        value.parse().expect("a number")
    }
}

/// Sends a GET, and panics if there is no response.
#[track_caller]
pub fn get(address: SocketAddr, path: &str) -> Response {
    request(address, "GET", path, &[], b"").expect("a response")
}

/// Whether the member with this health port is ready.
pub fn is_ready(health: SocketAddr) -> bool {
    request(health, "GET", "/readyz", &[], b"").is_ok_and(|response| response.status == 200)
}

/// A tenant's name and token.
#[derive(Clone, Debug, Default)]
pub struct Tenant {
    pub name: String,
    pub token: String,
}

impl Tenant {
    /// Waits for the tenant's token file, and reads it.
    pub fn load(group: &GroupConfig, name: &str) -> Tenant {
        Tenant {
            name: name.to_owned(),
            token: eventually("a token", || group.token(name).ok()),
        }
    }

    /// Like [`Tenant::request`], with [`LONG_DEADLINE`] and [`retry`].
    #[track_caller]
    pub fn send(&self, address: SocketAddr, method: &str, path: &str, body: &[u8]) -> Response {
        retry(|| self.request(address, method, path, &[("kv-timeout", LONG_DEADLINE)], body))
    }

    /// Sends one request to `path`, relative to the tenant's base path.
    pub fn request(&self, address: SocketAddr, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<Response> {
        let authorization = format!("Bearer {}", self.token);
        let headers = [&[("authorization", authorization.as_str())], headers].concat();
        request(address, method, &format!("/api/v1/tenants/{}/{path}", self.name), &headers, body)
    }
}

/// Builds a TLS client configuration from `<role>.crt` and the other files that `kvnode certs` generated.
pub fn tls(certificates: &Path, role: &str, cluster: &str) -> Arc<ClientConfig> {
    let read = |name: String| std::fs::read(certificates.join(name)).expect("a file of `kvnode certs`");
    let [authority, certificate, key] = ["ca.crt".to_owned(), format!("{role}.crt"), format!("{role}.key")].map(read);
    let material = TlsMaterial::from_pem(&authority, &certificate, &key).expect("certificates");
    Arc::new(material.client(cluster).expect("a configuration"))
}

pub fn admin_request(address: SocketAddr, tls: &Arc<ClientConfig>, method: &str, path: &str, body: Option<&Value>) -> io::Result<Response> {
    admin_request_with(address, tls, method, path, &[], body)
}

pub fn admin_request_with(
    address: SocketAddr,
    tls: &Arc<ClientConfig>,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: Option<&Value>,
) -> io::Result<Response> {
    let name = "localhost".try_into().expect("a name");
    let session = ClientConnection::new(Arc::clone(tls), name).map_err(io::Error::other)?;
    let stream = StreamOwned::new(session, TcpStream::connect(address)?);
    exchange(
        stream,
        method,
        path,
        headers,
        body.map(Value::to_string).unwrap_or_default().as_bytes(),
    )
}

/// Sends one request on a new connection.
pub fn request(address: SocketAddr, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<Response> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    exchange(stream, method, path, headers, body)
}

/// Sends one request on `stream`, which the server closes after the response.
pub fn exchange(mut stream: impl Read + Write, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<Response> {
    let length = body.len();
    let mut head = format!("{method} {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\ncontent-length: {length}\r\n");
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head.push_str("\r\n");
    stream.write_all(head.as_bytes())?;
    stream.write_all(body)?;
    stream.flush()?;
    let mut received = Vec::new();
    stream.read_to_end(&mut received)?;
    let malformed = |what: &str| {
        io::Error::new(
            io::ErrorKind::UnexpectedEof,
            format!("{what}: {}", String::from_utf8_lossy(&received)),
        )
    };
    let split = received.windows(4).position(|window| window == b"\r\n\r\n");
    let split = split.ok_or_else(|| malformed("no head"))?;
    let response = Response {
        status: status(&received).ok_or_else(|| malformed("no status"))?,
        head: String::from_utf8_lossy(&received[..split]).into_owned(),
        body: received[split + 4..].to_vec(),
    };
    let length = response.header("content-length").and_then(|length| length.parse::<usize>().ok());
    if method != "HEAD" && length.is_some_and(|length| length != response.body.len()) {
        return Err(malformed("the body was cut off"));
    }
    Ok(response)
}

/// Parses the status code from the start of a response.
pub fn status(response: &[u8]) -> Option<u16> {
    let status = response.split(|byte| *byte == b' ').nth(1)?;
    std::str::from_utf8(status).ok()?.parse().ok()
}
