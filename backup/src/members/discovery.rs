//! Finds the members behind `--member`, and their shards.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, MutexGuard},
    time::{Duration, Instant},
};

use futures::{StreamExt, future::join_all, stream};
use kvfleet_api::admin::{MemberReport, MemberState};
use kvfleet_client::admin::{AdminClient, Endpoint};
use kvfleet_identity::Role;
use kvfleet_sync::locked::Locked;

use super::{
    certificates::Certificates,
    options::{MemberOptions, parse_member},
    request::{AdminPort, IDLE_TIMEOUT},
};
use crate::error::{Error, Reason, Result};

const CONCURRENT_REPORTS: usize = 64;

/// A member that has responded.
#[derive(Clone, Debug)]
pub struct Member {
    pub address: SocketAddr,
    /// Its last report, which is old unless `responded` is set.
    pub report: Arc<MemberReport>,
    /// Whether it responded to the last discovery.
    pub responded: bool,
}

/// The result of a discovery.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    pub members: Vec<Member>,
    /// The shards that `--shards` requires, and all others that have a group.
    pub shards: BTreeSet<u32>,
    /// The reason why the cluster may have a shard of which no member is known.
    pub incomplete: Option<Error>,
    /// The first error of a name or an address.
    pub(super) error: Option<Error>,
}

/// The members of one cluster. Cheap to clone.
#[derive(Clone)]
pub struct Members(Arc<Shared>);

struct Shared {
    cluster: String,
    endpoints: Vec<Endpoint>,
    required_shards: Option<u32>,
    state: Locked<State>,
    /// Held during a discovery.
    discovery: tokio::sync::Mutex<Discovery>,
}

struct State {
    certificates: Arc<Certificates>,
    topology: Arc<Topology>,
    /// The time of each member's last failed request.
    failures: BTreeMap<SocketAddr, Instant>,
}

#[derive(Default)]
struct Discovery {
    started: Option<Instant>,
    /// The last addresses of each endpoint, by its index. They are used while the name does not resolve.
    addresses: BTreeMap<usize, Vec<SocketAddr>>,
    reload_error: Option<Error>,
}

impl Members {
    /// Checks the flags and loads the certificates, whose role must permit what `role` permits. Sends no request.
    pub fn new(options: &MemberOptions, role: Role) -> Result<Self> {
        let endpoints: Vec<_> = options.member.iter().map(|text| parse_member(text)).collect::<Result<_>>()?;
        if endpoints.is_empty() {
            return Err(Error::invalid(
                "--member is required: give the HOST[:PORT] of the members' admin ports",
            ));
        }
        let missing = || Error::invalid("--certs is required: give a directory with ca.crt, tls.crt and tls.key");
        let certificates = Certificates::load(options.certs.as_deref().ok_or_else(missing)?, role)?;
        Ok(Members(Arc::new(Shared {
            cluster: certificates.identity.cluster.to_string(),
            endpoints,
            required_shards: options.shards,
            state: Locked::new(State {
                certificates: Arc::new(certificates),
                topology: Arc::default(),
                failures: BTreeMap::new(),
            }),
            discovery: tokio::sync::Mutex::default(),
        })))
    }

    /// Returns the cluster id in the certificate.
    pub fn cluster(&self) -> &str {
        &self.0.cluster
    }

    /// Returns the value of `--shards`.
    pub fn required_shards(&self) -> Option<u32> {
        self.0.required_shards
    }

    /// Returns a client for the admin requests that are neither copies nor transfers.
    pub fn admin_client(&self) -> Result<AdminClient> {
        let client = AdminClient::new(&self.state().certificates.files, self.cluster());
        client.map_err(|error| Error::invalid(format!("--certs: {error}")))
    }

    /// Returns the result of the last discovery.
    pub fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.state().topology)
    }

    /// Reloads the certificates, resolves the names, and requests the report of every address. Concurrent calls share one discovery.
    pub async fn discover(&self) -> Arc<Topology> {
        let called = Instant::now();
        let mut discovery = self.0.discovery.lock().await;
        if discovery.started.is_some_and(|started| started > called) {
            return self.topology();
        }
        let started = Instant::now();
        self.reload_certificates(&mut discovery).await;
        let unresolved = self.resolve(&mut discovery).await;
        let addresses: BTreeSet<SocketAddr> = discovery.addresses.values().flatten().copied().collect();
        let ports: Vec<AdminPort> = addresses.iter().map(|address| self.port(*address, IDLE_TIMEOUT)).collect();
        let reports = stream::iter(ports).map(|port| async move { (port.address, port.report().await) });
        let reports: Vec<_> = reports.buffered(CONCURRENT_REPORTS).collect().await;

        let previous = self.topology();
        let mut members = Vec::new();
        let mut errors = BTreeMap::new();
        for (address, report) in reports {
            let member = |report, responded| Member {
                address,
                report,
                responded,
            };
            match report {
                Ok(report) => members.push(member(Arc::new(report), true)),
                Err(failed) => {
                    let known = previous.members.iter().find(|known| known.address == address);
                    members.extend(known.map(|known| member(Arc::clone(&known.report), false)));
                    errors.insert(address, failed.error);
                }
            }
        }
        let silent = unresolved
            .clone()
            .or_else(|| errors.get(&unknown_address(&discovery, &members)?).cloned());
        let error = errors.into_values().next().or(unresolved);
        let topology = Arc::new(Topology::new(members, self.0.required_shards, silent, error));
        discovery.started = Some(started);
        let mut state = self.state();
        state.failures.retain(|address, _| addresses.contains(address));
        state.topology = Arc::clone(&topology);
        topology
    }

    async fn reload_certificates(&self, discovery: &mut Discovery) {
        let current = Arc::clone(&self.state().certificates);
        let Ok(result) = tokio::task::spawn_blocking(move || current.reload()).await else {
            return;
        };
        match &result {
            Ok(Some(reloaded)) => {
                tracing::info!("reloaded the certificates");
                self.state().certificates = Arc::new(reloaded.clone());
            }
            Err(error) if discovery.reload_error.as_ref() != Some(error) => tracing::warn!("keeping the previous certificates: {error}"),
            Ok(None) | Err(_) => {}
        }
        discovery.reload_error = result.err();
    }

    /// Returns the error of a name that has never resolved.
    async fn resolve(&self, discovery: &mut Discovery) -> Option<Error> {
        let lookups: Vec<_> = self.0.endpoints.iter().map(Endpoint::resolve).collect();
        let results = join_all(lookups).await;
        let mut unresolved = None;
        for (index, (endpoint, result)) in self.0.endpoints.iter().zip(results).enumerate() {
            match result {
                Ok(addresses) => drop(discovery.addresses.insert(index, addresses)),
                Err(_) if discovery.addresses.contains_key(&index) => {}
                Err(error) => {
                    let message = format!(
                        "cannot resolve {}: {error}; check that the members are running, and their address (--member)",
                        endpoint.host
                    );
                    unresolved.get_or_insert(Error::new(Reason::ClusterUnavailable, message));
                }
            }
        }
        unresolved
    }

    pub(super) fn port(&self, address: SocketAddr, idle_timeout: Duration) -> AdminPort {
        let certificates = Arc::clone(&self.state().certificates);
        AdminPort {
            address,
            certificates,
            idle_timeout,
        }
    }

    pub(super) fn record_failure(&self, address: SocketAddr) {
        self.state().failures.insert(address, Instant::now());
    }

    pub(super) fn last_failure(&self, address: SocketAddr) -> Option<Instant> {
        self.state().failures.get(&address).copied()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

/// Returns an address that has never responded. A name such as `localhost` need only respond in one of its address families.
fn unknown_address(discovery: &Discovery, members: &[Member]) -> Option<SocketAddr> {
    let is_known = |address: &&SocketAddr| members.iter().any(|member| member.address == **address);
    discovery.addresses.values().find_map(|addresses| {
        let families: BTreeSet<bool> = addresses.iter().filter(is_known).map(SocketAddr::is_ipv4).collect();
        let mut relevant = addresses
            .iter()
            .filter(|address| families.is_empty() || families.contains(&address.is_ipv4()));
        relevant.find(|address| !is_known(address)).copied()
    })
}

impl Topology {
    /// `silent` is the error of a name or an address that has never responded.
    fn new(members: Vec<Member>, required: Option<u32>, silent: Option<Error>, error: Option<Error>) -> Self {
        let formed = members.iter().filter(|member| member.report.state != MemberState::Blank);
        let mut shards: BTreeSet<u32> = formed.map(|member| member.report.shard).collect();
        let count = required.unwrap_or_else(|| shards.last().map_or(1, |last| last.saturating_add(1)));
        let missing = (0..count).find(|shard| !members.iter().any(|member| member.report.shard == *shard));
        shards.extend(0..required.unwrap_or_default());
        let message = match (missing, silent, required) {
            (Some(shard), silent, _) => Some(match silent.or_else(|| error.clone()) {
                Some(cause) => format!("no member of shard {shard} was found: {cause}"),
                None => format!("no member of shard {shard} was found; add its members to --member, or correct --shards"),
            }),
            (None, Some(cause), None) => Some(format!("{cause}; to continue without this member, set --shards")),
            (None, None, None) if shards.is_empty() => Some("the members have not formed a group yet".to_owned()),
            (None, ..) => None,
        };
        Topology {
            members,
            shards,
            incomplete: message.map(|message| Error::new(Reason::ClusterUnavailable, message)),
            error,
        }
    }
}
