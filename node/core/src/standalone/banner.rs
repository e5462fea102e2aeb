//! The banner that a single node prints when it is ready, with an example `curl` command.

use std::{net::SocketAddr, path::Path};

use kvfleet_api::{
    access::{Grant, Holder, Permissions, TlsMode},
    tenant::TenantOptions,
};

use super::tenants::TenantSpec;

/// The name of a single node's only tenant.
const DEMO_TENANT: &str = "demo";

/// Returns a single node's only tenant. Its only grant is for the admin token.
pub fn demo_tenant(limits: kvfleet_api::tenant::TenantLimits) -> TenantSpec {
    let mut tenant = TenantSpec::with_limits(DEMO_TENANT, limits);
    tenant.options = TenantOptions::for_default_value_size(&tenant.config.limits);
    tenant.access.grants.push(Grant::new("admin", Holder::Token, Permissions::admin()));
    tenant
}

pub struct Banner<'a> {
    /// The address of the data port.
    pub data: SocketAddr,
    pub redis: Option<SocketAddr>,
    pub health: SocketAddr,
    pub metrics: SocketAddr,
    pub admin: SocketAddr,
    /// The demo tenant's token.
    pub token: &'a str,
    pub admin_token: &'a str,
    pub tls: TlsMode,
    /// The file with which clients verify the data port.
    pub data_ca: &'a Path,
    pub data_dir: &'a Path,
    /// Whether the data is deleted on exit.
    pub temporary: bool,
}

impl Banner<'_> {
    /// Renders the banner. Programs parse it: exactly one line starts with `curl `, only that line contains `Bearer`, and the last line
    /// ends with `Ctrl-C`.
    pub fn text(&self) -> String {
        let Banner { token, admin_token, .. } = self;
        let address = reachable(self.data);
        let data_ca = quoted(self.data_ca);
        let trust = format!("--cacert {data_ca}");
        let (scheme, options, tls) = match self.tls {
            TlsMode::Off => ("http", String::new(), String::new()),
            TlsMode::Optional => ("http", String::new(), format!("For TLS, use https://{address} with {trust}.\n")),
            _ => ("https", format!("{trust} "), String::new()),
        };

        let endpoint = format!("{scheme}://{address}/api/v1/tenants/{DEMO_TENANT}");
        let url = format!("{endpoint}/keys/greeting");
        let ca = if options.is_empty() {
            String::new()
        } else {
            format!(" KVFLEET_CA={data_ca}")
        };

        let admin_address = reachable(self.admin);
        let certs = quoted(self.data_ca.parent().unwrap_or(self.data_ca));

        let redis = self.redis.map(reachable).map_or_else(String::new, |address| {
            let scheme = if options.is_empty() { "redis" } else { "rediss" };
            format!(
                "Or with a Redis client:\nredis-cli --no-auth-warning {options}-u '{scheme}://default:{token}@{address}' GET greeting\n"
            )
        });

        let lifetime = if self.temporary { "gone when this process ends" } else { "kept" };
        format!(
            "kvnode is ready. Tenant `{DEMO_TENANT}`, data in {} ({lifetime}).\n\
             Write a key (paste this line into another terminal):\n\
             curl -X PUT -H 'Authorization: Bearer {token}' -H 'Content-Type: text/plain' --data-binary 'hello' {options}'{url}'\n\
             Read it back with the same line, but without `-X PUT` and `--data-binary 'hello'`.\n\
             {redis}{tls}\
             Admin token, which also manages tokens and users: {admin_token}\n\
             For kubectl kv and the client libraries:\n\
             export KVFLEET_ENDPOINT='{endpoint}' KVFLEET_TOKEN={admin_token}{ca}\n\
             export KVFLEET_ADMIN='{admin_address}' KVFLEET_ADMIN_TLS_DIR={certs}\n\
             Health: http://{}/readyz   metrics: http://{}/metrics   end: Ctrl-C\n",
            self.data_dir.display(),
            reachable(self.health),
            reachable(self.metrics)
        )
    }
}

/// Quotes a path for a POSIX shell.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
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
            redis: Some(address),
            health: address,
            metrics: address,
            admin: address,
            token: "t.o.k",
            admin_token: "a.d.m",
            tls: TlsMode::Off,
            data_ca: Path::new("/tmp/x/certs/data-ca.crt"),
            data_dir: Path::new("/tmp/x"),
            temporary: true,
        };
        let text = banner.text();
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("curl ")).collect();
        assert_eq!(lines.len(), 1, "{text}");
        assert_eq!(text.matches("Bearer").count(), 1, "{text}");
        assert!(text.contains(": a.d.m\n") && text.ends_with("Ctrl-C\n"), "{text}");
        assert!(
            lines[0].contains("Authorization: Bearer t.o.k") && lines[0].contains("'http://127.0.0.1:8080/"),
            "{text}"
        );
    }
}
