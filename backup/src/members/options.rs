//! The flags that name the members.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use kvfleet_api::port;

use crate::error::{Error, Result};

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Members")]
pub struct MemberOptions {
    /// A member's admin port, 9443 by default. Every address of the name is used. Repeatable
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    pub member: Vec<String>,
    /// A directory with ca.crt, tls.crt and tls.key. They are reloaded when they change
    #[arg(long, value_name = "DIR")]
    pub certs: Option<PathBuf>,
    /// The number of shards that must be found. Without it, every address of --member must respond once
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    pub shards: Option<u32>,
}

/// A value of `--member`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Endpoint {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        let endpoint = |host: &dyn fmt::Display, port| Endpoint {
            host: host.to_string(),
            port,
        };
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(endpoint(&address.ip(), address.port()));
        }
        if let Ok(address) = text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
            return Ok(endpoint(&address, port::ADMIN));
        }
        let (host, port) = text
            .split_once(':')
            .map_or((text, Some(port::ADMIN)), |(host, port)| (host, port.parse().ok()));
        let is_name = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        // The text is not quoted, because a URL may contain a password.
        let message = "--member must be HOST or HOST:PORT, without a scheme or a path, such as kv-0.example.com:9443";
        match port {
            Some(port) if is_name => Ok(endpoint(&host, port)),
            _ => Err(Error::invalid(message)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_a_host_with_an_optional_port() {
        for (text, host, port) in [
            (" kv.example.com\r", "kv.example.com", 9443),
            ("kv:1", "kv", 1),
            ("10.0.0.1", "10.0.0.1", 9443),
            ("::1", "::1", 9443),
            ("[::1]", "::1", 9443),
            ("[::1]:2", "::1", 2),
        ] {
            let endpoint = Endpoint::parse(text).unwrap();
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port));
        }
        for text in ["", "https://user:secret@kv", "kv:port", "kv:70000", "kv/admin", ":1"] {
            let message = Endpoint::parse(text).unwrap_err().message;
            assert!(message.contains("--member") && !message.contains("secret"), "{message}");
        }
    }
}
