//! The host and port under which a user names one or more admin ports.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use kvfleet_api::port;
use tokio::{net::lookup_host, time::timeout};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ADDRESSES: usize = 1_024;

/// A name or an IP address, with a port. A name may have an address for each member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// An IPv6 address has no brackets.
    pub host: String,
    /// The admin port.
    pub port: u16,
}

impl Endpoint {
    /// Parses `HOST[:PORT]`. The default port is [`port::ADMIN`].
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let endpoint = |host: &dyn fmt::Display, port| Endpoint {
            host: host.to_string(),
            port,
        };
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Some(endpoint(&address.ip(), address.port()));
        }
        if let Ok(address) = text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
            return Some(endpoint(&address, port::ADMIN));
        }
        let (host, port) = text
            .split_once(':')
            .map_or((text, Some(port::ADMIN)), |(host, port)| (host, port.parse().ok()));
        let is_name = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        is_name.then_some(endpoint(&host, port?))
    }

    /// Returns up to 1,024 addresses of the host, within 5 seconds.
    pub async fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let addresses = timeout(RESOLVE_TIMEOUT, lookup_host((self.host.clone(), self.port))).await??;
        Ok(addresses.take(MAX_ADDRESSES).collect())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.parse() {
            Ok(address) => SocketAddr::new(address, self.port).fmt(formatter),
            Err(_) => write!(formatter, "{}:{}", self.host, self.port),
        }
    }
}
