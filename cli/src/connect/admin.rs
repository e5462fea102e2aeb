//! The admin ports of members that run without Kubernetes: the flags `--admin` and `--tls-dir`, and the client.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use kvfleet_api::admin::MemberReport;
use kvfleet_client::admin::{self, AdminClient, AdminTls, Endpoint};
use kvfleet_identity::{Certificate, Identity, TlsMaterial};
use reqwest::{RequestBuilder, redirect::Policy};
use tokio::time::{Instant, timeout_at};

use super::options::{ADMIN_VARIABLE, read_text};
use crate::error::{Error, ErrorKind, Result, chain, root_cause};

/// The wait for the other reports after the first.
const OTHER_REPORTS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, clap::Args)]
pub struct AdminOptions {
    /// The admin port of a member without Kubernetes, as a URL or HOST[:PORT]. Repeat it for each member
    #[arg(long, value_name = "URL", value_delimiter = ',', requires = "tls_dir", env = ADMIN_VARIABLE, hide_env_values = true)]
    admin: Vec<String>,
    /// The directory of `kvnode certs`: ca.crt, with operator.crt and operator.key, or else tls.crt and tls.key
    #[arg(
        long,
        value_name = "DIR",
        requires = "admin",
        env = "KVFLEET_ADMIN_TLS_DIR",
        hide_env_values = true
    )]
    tls_dir: Option<PathBuf>,
}

impl AdminOptions {
    pub fn is_given(&self) -> bool {
        !self.admin.is_empty()
    }

    /// Checks the flags and loads the certificates. Returns `None` without `--admin`. Sends no request, but blocks on files.
    ///
    /// `timeout` limits the wait for the first report.
    pub fn connect(&self, timeout: Duration) -> Result<Option<Admin>> {
        let Some(directory) = &self.tls_dir else { return Ok(None) };
        let endpoints = self.admin.iter().map(|text| parse_endpoint(text)).collect::<Result<_>>()?;
        Admin::new(endpoints, directory, timeout).map(Some)
    }
}

fn parse_endpoint(text: &str) -> Result<Endpoint> {
    let text = text.trim().trim_matches(['"', '\'']);
    let (scheme, rest) = text.split_once("://").unwrap_or(("https", text));
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_admin_url = scheme.eq_ignore_ascii_case("https") && (path.is_empty() || path.starts_with("admin"));
    // The text is not quoted, because a URL may hold a password.
    let invalid = || Error::usage("--admin must be an https URL or HOST[:PORT], such as kv-0.example.com:9443");
    Endpoint::parse(authority).filter(|_| is_admin_url).ok_or_else(invalid)
}

/// The members behind `--admin`. Clones share connections.
#[derive(Clone)]
pub struct Admin {
    timeout: Duration,
    /// The cluster that the certificate is for. Members of other clusters are rejected.
    pub cluster_id: String,
    pub client: AdminClient,
    endpoints: Vec<Endpoint>,
    http: reqwest::Client,
}

/// A member that has responded.
#[derive(Clone, Debug)]
pub struct AdminMember {
    pub address: SocketAddr,
    pub report: MemberReport,
}

/// The responses of all `--admin` values.
#[derive(Clone, Debug)]
pub struct AdminReports {
    /// By shard and name. Never empty.
    pub members: Vec<AdminMember>,
    /// One error for each value of which no address responded. The message names the value.
    pub failures: Vec<Error>,
}

impl AdminReports {
    /// Returns the member that leads a shard. Of two that claim to, the one with the higher term does.
    pub fn primary(&self, shard: u32) -> Option<&AdminMember> {
        let leads = |member: &&AdminMember| member.report.shard == shard && member.report.role == Some(kvfleet_api::admin::Role::Primary);
        let newest_term = self.of_shard(shard).map(|member| member.report.term).max();
        self.members
            .iter()
            .filter(leads)
            .find(|member| Some(member.report.term) == newest_term)
    }

    /// Returns the member with the best view of a shard's membership: the primary, or else the one with the newest log.
    pub fn best_informed(&self, shard: u32) -> Option<&AdminMember> {
        let newest = || {
            self.of_shard(shard)
                .max_by_key(|member| (member.report.term, member.report.last_log_index))
        };
        self.primary(shard).or_else(newest)
    }

    pub fn of_shard(&self, shard: u32) -> impl Iterator<Item = &AdminMember> {
        self.members.iter().filter(move |member| member.report.shard == shard)
    }

    pub fn shards(&self) -> BTreeSet<u32> {
        self.members.iter().map(|member| member.report.shard).collect()
    }
}

impl Admin {
    fn new(endpoints: Vec<Endpoint>, directory: &Path, timeout: Duration) -> Result<Self> {
        let invalid = |problem: &dyn std::fmt::Display| Error::usage(format!("--tls-dir {}: {problem}", directory.display()));
        // A member's own certificate may read everything, but not write.
        let name = if directory.join("operator.crt").exists() {
            "operator"
        } else {
            "tls"
        };
        let read = |file: &str| {
            let remedy = "name the directory of `kvnode certs`, with ca.crt, operator.crt and operator.key";
            read_text("--tls-dir", &directory.join(file)).map_err(|error| Error::usage(format!("{error}; {remedy}")))
        };
        let ca = read("ca.crt")?;
        let certificate = read(&format!("{name}.crt"))?;
        let key = read(&format!("{name}.key"))?;
        let identity = Certificate::all_in(&certificate)
            .next()
            .and_then(|own| own.identity?.parse::<Identity>().ok());
        let unnamed = || {
            invalid(&format!(
                "{name}.crt names no cluster; use a certificate that `kvnode certs` issued"
            ))
        };
        let cluster = identity.ok_or_else(unnamed)?.cluster;
        let files = AdminTls {
            ca_pem: ca.into_bytes(),
            cert_pem: certificate.into_bytes(),
            key_pem: key.into_bytes(),
        };
        let material = TlsMaterial::from_pem(&files.ca_pem, &files.cert_pem, &files.key_pem).map_err(|error| invalid(&error))?;
        let tls = material.client(cluster).map_err(|error| invalid(&error))?;
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .no_proxy()
            .redirect(Policy::none());
        let cluster_id = cluster.to_string();
        Ok(Admin {
            client: AdminClient::new(&files, &cluster_id).map_err(|error| invalid(&error))?,
            http: http.build().map_err(|error| invalid(&chain(&error)))?,
            cluster_id,
            endpoints,
            timeout,
        })
    }

    /// Starts a GET request for a path that [`AdminClient`] does not offer. It has no timeout.
    pub fn get(&self, address: SocketAddr, path: &str) -> RequestBuilder {
        self.http.get(format!("https://{address}{path}"))
    }

    /// Requests the report of every address of every `--admin` value. Fails if no member responds.
    pub async fn reports(&self) -> Result<AdminReports> {
        let resolved = join_all(self.endpoints.iter().map(Endpoint::resolve)).await;
        let addresses: BTreeSet<SocketAddr> = resolved.iter().flatten().flatten().copied().collect();
        let request = |address| async move { (address, Box::pin(self.client.members(address)).await) };
        let mut pending: FuturesUnordered<_> = addresses.into_iter().map(request).collect();
        let mut members = Vec::new();
        let mut errors = Vec::new();
        let mut deadline = Instant::now() + self.timeout;
        while let Ok(Some((address, response))) = timeout_at(deadline, pending.next()).await {
            match response {
                Ok(report) => {
                    if members.is_empty() {
                        deadline = Instant::now() + OTHER_REPORTS_TIMEOUT;
                    }
                    members.push(AdminMember { address, report });
                }
                Err(error) => errors.push((address, self.error(&error))),
            }
        }
        let failure = |(endpoint, addresses): (&Endpoint, std::io::Result<Vec<SocketAddr>>)| {
            let error = match addresses {
                // A name such as `localhost` responds in only one of its address families.
                Ok(addresses) if members.iter().any(|member| addresses.contains(&member.address)) => return None,
                Ok(addresses) => {
                    let own = errors.iter().filter(|(address, _)| addresses.contains(address));
                    let error = own
                        .map(|(_, error)| error.clone())
                        .min_by_key(|error| error.kind == ErrorKind::Unavailable);
                    error.unwrap_or_else(|| Error::unavailable("no response"))
                }
                Err(error) => Error::unavailable(format!("cannot resolve the name: {error}")),
            };
            Some(error.context(format!("--admin {endpoint}")))
        };
        let failures: Vec<_> = self.endpoints.iter().zip(resolved).filter_map(failure).collect();
        if let (None, Some(first)) = (members.first(), failures.first()) {
            let messages: Vec<_> = failures.iter().map(|error| error.message.as_str()).collect();
            return Err(Error::new(first.kind, messages.join("; ")));
        }
        members.sort_by(|a, b| (a.report.shard, &a.report.name, a.report.id).cmp(&(b.report.shard, &b.report.name, b.report.id)));
        members.dedup_by_key(|member| member.report.id);
        Ok(AdminReports { members, failures })
    }

    /// Converts the error of a read. After [`admin::Error::Transport`], a write may have taken effect.
    pub fn error(&self, error: &admin::Error) -> Error {
        let cause = root_cause(error);
        match error {
            admin::Error::Refused(problem) => Error {
                problem: Some(problem.clone()),
                ..Error::new(ErrorKind::of_status(problem.status), error)
            },
            admin::Error::Transport { .. } if ["certificate", "alert", "corrupt message"].iter().any(|word| cause.contains(word)) => {
                let remedy = format!("check that this is the admin port of a member of cluster {}", self.cluster_id);
                Error::new(ErrorKind::Denied, format!("TLS failed: {cause}; {remedy}, which --tls-dir is for"))
            }
            admin::Error::Transport { .. } => Error::unavailable(cause),
            _ => Error::other(chain(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_is_a_url_or_a_host_with_an_optional_port() {
        for (text, endpoint) in [
            (" kv.example.com\r", "kv.example.com:9443"),
            ("kv:1", "kv:1"),
            ("HTTPS://kv:443/", "kv:443"),
            ("\"https://kv/admin/members\"", "kv:9443"),
            ("::1", "[::1]:9443"),
            ("https://[::1]:2", "[::1]:2"),
        ] {
            assert_eq!(parse_endpoint(text).unwrap().to_string(), endpoint);
        }
        for text in ["", "https://me:secret@kv", "http://kv", "kv:secret", "kv:70000", "kv/api/v1", ":1"] {
            let message = parse_endpoint(text).unwrap_err().message;
            assert!(message.contains("--admin") && !message.contains("secret"), "{message}");
        }
    }
}
