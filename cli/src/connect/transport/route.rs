//! The address of the API server, and the proxy that Go's HTTP client would choose for it.

use std::net::IpAddr;

use hyper::Uri;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

use crate::{
    connect::kubeconfig::{non_empty, schema::Cluster, variable},
    error::{Error, Result},
};

/// A URL, and the user name and password that were removed from it.
#[derive(Clone)]
pub struct Address {
    pub uri: Uri,
    pub login: Option<(String, String)>,
}

#[derive(Clone)]
pub struct Route {
    pub server: Address,
    pub proxy: Option<Address>,
}

impl Address {
    /// The default scheme is `http`. An error does not quote the text, which may hold a password.
    fn parse(field: &str, text: &str, schemes: &[&str]) -> Result<Self> {
        let invalid = || Error::usage(format!("{field} must be a URL with one of the schemes {}", schemes.join(", ")));
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let scheme = scheme.to_lowercase();
        let rest = rest.split(['?', '#']).next().unwrap_or_default();
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let uri: Uri = format!("{scheme}://{host}/{path}").parse().map_err(|_| invalid())?;
        let has_valid_port = uri.port_u16().is_some() || uri.host() == Some(host.trim_end_matches(':'));
        if !schemes.contains(&scheme.as_str()) || !has_valid_port {
            return Err(invalid());
        }
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let login = non_empty(login).map(|login| login.split_once(':').unwrap_or((login, "")));
        let login = login.map(|(user, password)| (decode(user), decode(password)));
        Ok(Address { uri, login })
    }

    pub fn is_tls(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    pub fn is_socks(&self) -> bool {
        matches!(self.uri.scheme_str(), Some("socks5" | "socks5h"))
    }

    /// Returns the host, without the brackets of an IPv6 address.
    pub fn host(&self) -> &str {
        self.uri.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    pub fn port(&self) -> u16 {
        self.uri.port_u16().unwrap_or(match self.uri.scheme_str() {
            Some("https") => 443,
            Some("http") => 80,
            _ => 1080,
        })
    }

    pub fn host_and_port(&self) -> String {
        format!("{}:{}", self.uri.host().unwrap_or_default(), self.port())
    }
}

impl Route {
    pub fn new(cluster: &Cluster) -> Result<Self> {
        let server = Address::parse("server", &cluster.server, &["https", "http"])?;
        let either_case = |name: &str| variable(name).or_else(|| variable(&name.to_lowercase()));
        let name = if server.is_tls() { "HTTPS_PROXY" } else { "HTTP_PROXY" };
        let proxy = match non_empty(&cluster.proxy_url) {
            Some(url) => Some(("proxy-url", url.to_owned())),
            None if bypasses_proxy(&server, &either_case("NO_PROXY").unwrap_or_default()) => None,
            None => either_case(name).map(|url| (name, url)),
        };
        let proxy = proxy
            .map(|(field, url)| Address::parse(field, &url, &["http", "https", "socks5", "socks5h"]))
            .transpose()?;
        Ok(Route { server, proxy })
    }

    /// Returns the proxy if it receives the requests themselves, instead of opening a tunnel.
    pub fn forwarding_proxy(&self) -> Option<&Address> {
        self.proxy.as_ref().filter(|proxy| !proxy.is_socks() && !self.server.is_tls())
    }
}

impl std::fmt::Display for Route {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let proxy = self
            .proxy
            .as_ref()
            .map(|proxy| format!(" through the proxy {}", proxy.host_and_port()));
        write!(
            formatter,
            "the API server {}{}",
            self.server.host_and_port(),
            proxy.unwrap_or_default()
        )
    }
}

/// Whether the server is on loopback, or matches an entry of `NO_PROXY`. An invalid entry matches nothing.
fn bypasses_proxy(server: &Address, no_proxy: &str) -> bool {
    let host = server.host().to_lowercase();
    let port = format!(":{}", server.port());
    let address = host.parse::<IpAddr>().ok().map(|address| address.to_canonical());
    let matches = |entry: &str| {
        let name = entry.strip_suffix(&port).unwrap_or(entry);
        match (address, name.strip_prefix("*.").or_else(|| name.strip_prefix('.'))) {
            _ if entry == "*" => true,
            (Some(address), _) => {
                let is_equal = |text: &str| text.parse() == Ok(address);
                is_equal(entry) || is_equal(name.trim_matches(['[', ']'])) || entry.parse::<IpNet>().is_ok_and(|net| net.contains(&address))
            }
            (None, Some(parent)) => host.ends_with(&format!(".{parent}")),
            (None, None) => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
        }
    };
    server.host() == "localhost"
        || address.is_some_and(|address| address.is_loopback())
        || no_proxy.to_lowercase().split(',').map(str::trim).any(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_matches_domains_networks_and_ports() {
        for (server, matching, others) in [
            (
                "api.corp.test",
                "*,corp.test,.corp.test,*.CORP.test,api.corp.test:443",
                ",orp.test,.api.corp.test,corp.test:80,<local>",
            ),
            (
                "192.0.2.7:6443",
                "192.0.2.7,192.0.2.7:6443, 192.0.2.1/24",
                "2.7,192.0.2.7:443,192.0.2.8/30,192.0.2.*,::/0",
            ),
            (
                "[2001:db8::1]",
                "2001:db8:0::1,[2001:db8::1]:443,2001:db8::/32",
                "[2001:db8::1]:80,0.0.0.0/0",
            ),
        ] {
            let address = Address::parse("server", &format!("https://{server}"), &["https"]).unwrap();
            assert!(!bypasses_proxy(&address, others), "{server}");
            for entry in matching.split(',') {
                assert!(bypasses_proxy(&address, &format!("{others},{entry}")), "{entry}");
            }
        }
    }
}
