//! The URL and the CA of a tenant, from flags or from its Kubernetes objects, and the HTTP client for them.

use std::{net::IpAddr, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kvfleet_api::path;
use kvfleet_crds::{KvCluster, Tenant, names::tenant_endpoint};
use reqwest::{Certificate, Url, redirect::Policy};

use super::{kubernetes::Kubernetes, transport::PRODUCT, tunnel::Tunnel};
use crate::error::{Error, Result, root_cause};

/// The tenant of the token.
const OWN_TENANT: &str = "@me";
/// Includes the TLS handshake, for which a tunnel may have to try several pods.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Streams set their own timeouts.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(65);
/// The interval of TCP keepalive probes on a stream's connection.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_LOST_PROBES: u32 = 3;

/// What an HTTP client is used for.
#[derive(Clone, Copy)]
pub(super) enum Traffic {
    /// Requests with this `--request-timeout`.
    Requests(Duration),
    /// Reads that can resume, and therefore give up early on a host that has disappeared.
    Streams,
}

pub(super) struct Location {
    /// `…/api/v1/tenants/<name>`.
    pub url: Url,
    pub trust: Trust,
}

/// The CAs that may have issued the server's certificate. Bundles are PEM text.
pub(super) enum Trust {
    System,
    Only(String),
    /// For a published address, which leads either to the members or to a proxy with a public certificate.
    SystemAnd(String),
}

/// Parses the URL of a tenant or of a server. `tenant` is the expected name, if it is known.
pub(super) fn parse_endpoint(text: &str, tenant: Option<&str>) -> Result<Url> {
    // The text is not quoted, because it may hold a password or be a token.
    let invalid = || Error::usage("--endpoint must be a URL like https://kv.example.com:8080, optionally with /api/v1/tenants/NAME");
    let mut url = Url::parse(text.trim().trim_matches(['"', '\''])).map_err(|_| invalid())?;
    if !matches!(url.scheme(), "http" | "https") || !url.username().is_empty() || url.password().is_some() || url.query().is_some() {
        return Err(invalid());
    }
    let own_path = url.path().trim_end_matches('/').to_owned();
    let named = match own_path.strip_prefix(path::TENANTS) {
        Some(name) if !name.contains('/') => Some(name).filter(|name| *name != OWN_TENANT),
        None if path::TENANTS.starts_with(&format!("{own_path}/")) => None,
        _ => return Err(invalid()),
    };
    if let (Some(named), Some(tenant)) = (named, tenant)
        && named != tenant
    {
        let message = format!("--endpoint or KVFLEET_ENDPOINT is for tenant {named:?}, but -t is for {tenant:?}; remove one of them");
        return Err(Error::usage(message));
    }
    let name = named.or(tenant).unwrap_or(OWN_TENANT);
    url.set_path(path::TENANTS.trim_end_matches('/'));
    url.set_fragment(None);
    url.path_segments_mut().map_err(|()| invalid())?.push(name);
    Ok(url)
}

pub(super) fn secret_text(secret: &Secret, key: &str) -> Option<String> {
    let value = secret.data.as_ref()?.get(key)?;
    Some(String::from_utf8_lossy(&value.0).trim().to_owned()).filter(|text| !text.is_empty())
}

/// Returns the namespace and the name of a Tenant's cluster.
pub fn cluster_of(tenant: &Tenant) -> (String, &str) {
    let reference = &tenant.spec.cluster_ref;
    let namespace = reference.namespace.clone().or_else(|| tenant.namespace());
    (namespace.unwrap_or_default(), &reference.name)
}

pub(super) fn not_provisioned(tenant: &Tenant) -> Error {
    let mut conditions = tenant.status.iter().flat_map(|status| &status.conditions);
    let ready = conditions.find(|condition| condition.type_ == "Ready");
    let reason = ready.map_or("the operator has not reconciled it yet", |condition| &condition.message);
    Error::unavailable(format!("Tenant {} is not ready: {reason}", tenant.name_any()))
}

impl Location {
    /// Reads the location from the Secret, or else from status, for a user who has a password but may not read Secrets.
    pub(super) async fn of_tenant(kubernetes: &Kubernetes, tenant: &Tenant, secret: Option<&Secret>) -> Result<Self> {
        let status = tenant.status.as_ref();
        let name = status.and_then(|status| status.tenant_name.as_deref());
        let (tls_endpoint, ca) = if let Some(secret) = secret {
            (secret_text(secret, "tlsEndpoint"), secret_text(secret, "ca.crt"))
        } else {
            let (namespace, cluster) = cluster_of(tenant);
            let cluster = kubernetes.get::<KvCluster>(&namespace, cluster).await.ok();
            let tls = cluster.and_then(|cluster| cluster.status?.tls);
            let (endpoint, ca) = tls.map(|tls| (tls.endpoint, tls.ca_bundle)).unwrap_or_default();
            (endpoint.zip(name).map(|(endpoint, name)| tenant_endpoint(&endpoint, name)), ca)
        };
        let endpoint = tls_endpoint.or_else(|| status?.endpoint.clone());
        let url = parse_endpoint(&endpoint.ok_or_else(|| not_provisioned(tenant))?, name)?;
        let trust = ca.map_or(Trust::System, Trust::Only);
        Ok(Location { url, trust })
    }

    /// Reads the address that the cluster's owner has published. Returns `None` if the Secret has none.
    pub(super) fn published(secret: &Secret, tenant: Option<&str>) -> Result<Option<Self>> {
        let Some(endpoint) = secret_text(secret, "externalEndpoint") else {
            return Ok(None);
        };
        // The user has not chosen this address, so no credential goes there in clear text.
        let url = parse_endpoint(&endpoint, tenant).ok().filter(|url| url.scheme() == "https");
        let url = url.ok_or_else(|| {
            let secret = secret.name_any();
            Error::other(format!(
                "externalEndpoint in Secret {secret} is not an https URL of the tenant; use --endpoint"
            ))
        })?;
        let trust = secret_text(secret, "ca.crt").map_or(Trust::System, Trust::SystemAnd);
        Ok(Some(Location { url, trust }))
    }

    /// Returns the tenant's name, unless only the token knows it.
    pub(super) fn tenant(&self) -> Option<&str> {
        self.url.path().strip_prefix(path::TENANTS).filter(|name| *name != OWN_TENANT)
    }

    pub(super) fn is_loopback(&self) -> bool {
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }

    /// Returns the HTTP client and the URL to request. Through a tunnel the host name stays, so that TLS verifies it.
    pub(super) fn client(&self, tunnel: Option<&Tunnel>, traffic: Traffic) -> Result<(reqwest::Client, Url)> {
        let builder = reqwest::Client::builder().user_agent(PRODUCT);
        let builder = builder.redirect(Policy::none()).tcp_nodelay(true);
        let builder = match traffic {
            Traffic::Requests(timeout) => builder.timeout(RESPONSE_TIMEOUT.max(timeout)),
            Traffic::Streams => {
                // This option would replace the limit on lost probes.
                #[cfg(target_os = "linux")]
                let builder = builder.tcp_user_timeout(None);
                builder
                    .tcp_keepalive(PROBE_INTERVAL)
                    .tcp_keepalive_interval(PROBE_INTERVAL)
                    .tcp_keepalive_retries(MAX_LOST_PROBES)
            }
        };
        let mut builder = builder.connect_timeout(CONNECT_TIMEOUT);
        let mut url = self.url.clone();
        if let Some(tunnel) = tunnel {
            let name = url
                .domain()
                .ok_or_else(|| Error::other("the Tenant's endpoint has no host name; use --endpoint"))?;
            builder = builder.resolve(name, tunnel.address());
            let _ = url.set_port(Some(tunnel.address().port()));
        }
        if tunnel.is_some() || self.is_loopback() {
            builder = builder.no_proxy();
        }
        builder = match &self.trust {
            Trust::Only(pem) => builder.tls_certs_only(parse_bundle(pem)?),
            Trust::SystemAnd(pem) => builder.tls_certs_merge(parse_bundle(pem)?),
            // Loading the system's roots takes time, and fails if there are none.
            Trust::System if url.scheme() == "http" => builder.tls_certs_only([]),
            Trust::System => builder,
        };
        let failed = |error| Error::other(format!("cannot set up TLS: {}; pass the CA with --ca-file", root_cause(&error)));
        Ok((builder.build().map_err(failed)?, url))
    }
}

fn parse_bundle(pem: &str) -> Result<Vec<Certificate>> {
    // A bundle that was copied from a manifest may be indented.
    let pem = pem.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let roots = Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|roots| !roots.is_empty());
    roots.ok_or_else(|| {
        Error::usage("--ca-file is not a bundle of PEM certificates; use the Secret's `ca.crt`, or `data-ca.crt` of `kvnode certs`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_is_a_server_or_a_tenant() {
        for (text, tenant, path) in [
            ("http://kv:8080", None, "@me"),
            (" \"HTTP://kv:8080/api/v1/\"\r\n", Some("acme"), "acme"),
            ("http://kv:8080/api/v1/tenants/acme/", None, "acme"),
            ("http://kv:8080/api/v1/tenants/@me", Some("acme"), "acme"),
            ("http://kv:8080", Some("../x"), "..%2Fx"),
        ] {
            let url = parse_endpoint(text, tenant).unwrap();
            assert_eq!(url.as_str(), format!("http://kv:8080/api/v1/tenants/{path}"));
        }
    }

    #[test]
    fn invalid_endpoint_is_not_quoted() {
        for text in [
            "kv:8080",
            "http://me:secret@kv",
            "http://kv/secret",
            "http://kv/api/v1/tenants/a/secret",
            "eyJsecret",
        ] {
            let message = parse_endpoint(text, None).unwrap_err().message;
            assert!(message.contains("--endpoint") && !message.contains("secret"), "{message}");
        }
        let conflict = parse_endpoint("http://kv/api/v1/tenants/a", Some("b")).unwrap_err();
        assert!(conflict.message.contains("\"a\"") && conflict.message.contains("\"b\""));
    }
}
