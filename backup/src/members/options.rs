//! The flags that name the members.

use std::path::PathBuf;

use kvfleet_client::admin::Endpoint;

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

/// Parses a value of `--member`.
pub(super) fn parse_member(text: &str) -> Result<Endpoint> {
    // The text is not quoted, because a URL may contain a password.
    let message = "--member must be HOST or HOST:PORT, without a scheme or a path, such as kv-0.example.com:9443";
    Endpoint::parse(text).ok_or_else(|| Error::invalid(message))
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
            let endpoint = parse_member(text).unwrap();
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port));
        }
        for text in ["", "https://user:secret@kv", "kv:port", "kv:70000", "kv/admin", ":1"] {
            let message = parse_member(text).unwrap_err().message;
            assert!(message.contains("--member") && !message.contains("secret"), "{message}");
        }
    }
}
