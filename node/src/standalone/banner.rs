//! The banner that a single node prints when it is ready, with an example `curl` command.

use std::{net::SocketAddr, path::Path};

/// The name of a single node's only tenant.
pub const DEMO_TENANT: &str = "demo";

pub struct Banner<'a> {
    /// The address of the data port.
    pub data: SocketAddr,
    pub health: SocketAddr,
    pub metrics: SocketAddr,
    /// The demo tenant's token.
    pub token: &'a str,
    pub data_dir: &'a Path,
    /// Whether the data is deleted on exit.
    pub temporary: bool,
}

impl Banner<'_> {
    /// Renders the banner. Exactly one line starts with `curl `.
    pub fn text(&self) -> String {
        let Banner { token, .. } = self;
        let url = format!("http://{}/api/v1/tenants/{DEMO_TENANT}/keys/greeting", reachable(self.data));
        let lifetime = if self.temporary { "gone when this process ends" } else { "kept" };
        format!(
            "kvnode is ready. Tenant `{DEMO_TENANT}`, data in {} ({lifetime}).\n\
             Write a key (paste this line into another terminal):\n\
             curl -X PUT -H 'Authorization: Bearer {token}' -H 'Content-Type: text/plain' --data-binary 'hello' '{url}'\n\
             Read it back with the same line, but without `-X PUT` and `--data-binary 'hello'`.\n\
             Health: http://{}/readyz   metrics: http://{}/metrics   end: Ctrl-C\n",
            self.data_dir.display(),
            reachable(self.health),
            reachable(self.metrics)
        )
    }
}

/// Replaces a wildcard address with loopback, so that a local client can connect to it.
fn reachable(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => (std::net::Ipv4Addr::LOCALHOST, v4.port()).into(),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => (std::net::Ipv6Addr::LOCALHOST, v6.port()).into(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn banner_has_exactly_one_curl_line() {
        let address: SocketAddr = "0.0.0.0:8080".parse().expect("an address");
        let banner = Banner {
            data: address,
            health: address,
            metrics: address,
            token: "t.o.k",
            data_dir: Path::new("/tmp/x"),
            temporary: true,
        };
        let text = banner.text();
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("curl ")).collect();
        assert_eq!(lines.len(), 1, "{text}");
        assert!(
            lines[0].contains("Authorization: Bearer t.o.k") && lines[0].contains("'http://127.0.0.1:8080/"),
            "{text}"
        );
    }
}
