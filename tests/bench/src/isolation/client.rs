//! Builds the raw HTTP requests of one tenant, and sends them on a blocking connection.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    ops::Range,
    time::Duration,
};

use anyhow::{Result, ensure};

use crate::{cluster::Cluster, kvfleet, response};

pub(super) const VALUE_BYTES: usize = 256;
/// Longer than the longest timeout of a request, so that it ends only the wait for a member that hangs.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(70);
pub(super) const JSON: &str = "Content-Type: application/json\r\n";
const OCTETS: &str = "Content-Type: application/octet-stream\r\n";

/// Number of errors by description.
pub(super) type ErrorCounts = BTreeMap<String, u64>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchMode {
    Atomic,
    NonAtomic,
}

/// A tenant, and the member that receives its requests.
#[derive(Clone)]
pub(crate) struct TenantClient {
    pub address: SocketAddr,
    pub name: &'static str,
    pub token: String,
}

impl TenantClient {
    /// Returns a client that sends to the leader.
    pub(crate) fn new(cluster: &Cluster, name: &'static str) -> Result<Self> {
        Ok(TenantClient {
            address: cluster.address,
            name,
            token: kvfleet::token(cluster, name)?,
        })
    }

    /// Builds a request. `path` is relative to the tenant's URL, and each line of `headers` ends with CRLF.
    pub(super) fn request(&self, method: &str, path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
        let TenantClient { name, token, .. } = self;
        let mut head =
            format!("{method} /api/v1/tenants/{name}/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n{headers}");
        if !body.is_empty() {
            head.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        [head.as_bytes(), b"\r\n", body].concat()
    }

    pub(super) fn get(&self, path: &str) -> Vec<u8> {
        self.request("GET", path, "", &[])
    }

    /// Builds a put of an incompressible value of `length` bytes.
    pub(super) fn put(&self, key: &str, length: usize) -> Vec<u8> {
        let mut value = vec![0; length];
        fastrand::Rng::new().fill(&mut value);
        self.request("PUT", &format!("keys/{key}"), OCTETS, &value)
    }

    /// Builds a batch that puts [`VALUE_BYTES`] of text under each of the keys.
    pub(super) fn batch(&self, prefix: &str, numbers: Range<usize>, mode: BatchMode) -> Vec<u8> {
        let puts = numbers.map(|number| format!(r#"{{"op":"put","key":"{}","value":"{}"}}"#, key(prefix, number), text(VALUE_BYTES)));
        let atomic = mode == BatchMode::Atomic;
        let body = format!(r#"{{"atomic":{atomic},"ops":[{}]}}"#, puts.collect::<Vec<_>>().join(","));
        self.request("POST", "batch", JSON, body.as_bytes())
    }
}

/// Returns a key that sorts by `number`.
pub(super) fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}{number:05}")
}

/// Returns random letters and digits.
pub(super) fn text(length: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(length).collect()
}

/// Returns the status of an unexpected response, and the `code` of its problem document.
pub(super) fn describe(status: u16, response: &[u8]) -> String {
    let response = String::from_utf8_lossy(response);
    let code = response.split_once(r#""code":""#).and_then(|(_, rest)| rest.split('"').next());
    code.map_or_else(|| status.to_string(), |code| format!("{status} {code}"))
}

/// A blocking connection that reconnects after a failure.
pub(super) struct Connection {
    address: SocketAddr,
    stream: Option<TcpStream>,
    received: Vec<u8>,
}

impl Connection {
    pub(super) fn new(address: SocketAddr) -> Self {
        Connection {
            address,
            stream: None,
            received: Vec::new(),
        }
    }

    /// Sends a request and returns the length of the response body. Fails unless the status is 2xx.
    pub(super) fn send(&mut self, request: &[u8]) -> Result<usize> {
        let mut stream = self.stream.take().map_or_else(|| self.connect(), Ok)?;
        stream.write_all(request)?;
        self.received.clear();
        let mut chunk = [0; 4 << 10];
        loop {
            let read = stream.read(&mut chunk)?;
            ensure!(read > 0, "connection closed");
            self.received.extend_from_slice(chunk.get(..read).unwrap_or_default());
            if let Some(parsed) = response::parse(&self.received)? {
                ensure!((200..300).contains(&parsed.status), describe(parsed.status, &self.received));
                self.stream = Some(stream);
                return Ok(parsed.body);
            }
        }
    }

    fn connect(&self) -> Result<TcpStream> {
        let stream = TcpStream::connect(self.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(stream)
    }
}
