//! A cluster of `kvnode` processes on free loopback ports, in a temporary directory. It does not require root.

mod member;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use kvfleet_client::{data::Client, without_trust};
use tempfile::TempDir;

pub use self::member::{Binary, Listen, Member, MemberMetrics, Port};
use crate::{group::GroupConfig, wait};

/// Rate limit in the `--tenants` file for tenants that are written to at full speed.
pub const HIGH_RATE_LIMIT: &str = "rateLimit: {requestsPerSecond: 1000000}";

/// Dropping a cluster kills its processes and removes its directory.
#[derive(Debug)]
pub struct Cluster {
    /// Ordered by shard, and named `a`, `b`, `c`, …
    pub members: Vec<Member>,
    pub group: GroupConfig,
    /// Declared last, because the processes write to it until they exit.
    pub directory: TempDir,
}

#[must_use]
pub struct ClusterBuilder {
    shards: u32,
    members: usize,
    tenants: Option<String>,
    flags: Vec<String>,
    env: Vec<(String, String)>,
    disk_reserve: Option<&'static str>,
    binary: Option<Binary>,
    directory: Option<TempDir>,
    id: Option<String>,
}

impl ClusterBuilder {
    pub fn shards(self, shards: u32) -> Self {
        Self { shards, ..self }
    }

    /// Makes the members create the tenants in these YAML items, and write their tokens.
    pub fn tenants(mut self, items: &str) -> Self {
        self.tenants = Some(items.to_owned());
        self
    }

    pub fn flags(mut self, flags: &[impl ToString]) -> Self {
        self.flags.extend(flags.iter().map(ToString::to_string));
        self
    }

    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets an election timeout that outlasts a stall of a busy machine, for tests without a failover. A flag overrides it.
    pub fn stable_leader(self) -> Self {
        self.env("KVNODE_ELECTION_TIMEOUT", "10s")
    }

    /// `None` selects the default of `kvnode`. The builder's default is small, so that tests pass on a nearly full disk.
    pub fn disk_reserve(self, disk_reserve: Option<&'static str>) -> Self {
        Self { disk_reserve, ..self }
    }

    /// Default: [`Binary::under_test`].
    pub fn binary(mut self, binary: Binary) -> Self {
        self.binary = Some(binary);
        self
    }

    /// Default: a new directory in `TMPDIR`.
    pub fn directory(mut self, directory: TempDir) -> Self {
        self.directory = Some(directory);
        self
    }

    /// Sets the cluster id, for existing data. Default: a random one.
    pub fn id(mut self, id: &str) -> Self {
        self.id = Some(id.to_owned());
        self
    }

    /// Generates the certificates and reserves the ports, but starts no member.
    pub fn build(mut self) -> Result<Cluster> {
        let binary = self.binary.map_or_else(Binary::under_test, Ok)?;
        let directory = self.directory.map_or_else(|| TempDir::with_prefix("kvfleet-test-"), Ok)?;
        let group = GroupConfig::new(&binary.path, directory.path(), self.id.as_deref(), self.tenants.as_deref())?;
        self.flags.extend(self.disk_reserve.map(|size| format!("--disk-reserve={size}")));
        let shards = (0..self.shards).flat_map(|shard| std::iter::repeat_n(shard, self.members));
        let mut members = Vec::new();
        for (name, shard) in ('a'..).zip(shards) {
            let mut member = Member::new(name.into(), shard, directory.path(), binary.clone())?;
            member.flags.clone_from(&self.flags);
            member.env.clone_from(&self.env);
            members.push(member);
        }
        Ok(Cluster { members, group, directory })
    }

    /// Builds the cluster, starts its members, and blocks until all are ready.
    pub fn start(self) -> Result<Cluster> {
        let mut cluster = self.build()?;
        cluster.start_all()?;
        cluster.members.iter_mut().try_for_each(Member::wait_ready)?;
        Ok(cluster)
    }
}

impl Cluster {
    /// Returns a builder for this many members per shard. The default is one shard without tenants.
    pub fn builder(members: usize) -> ClusterBuilder {
        ClusterBuilder {
            shards: 1,
            members,
            tenants: None,
            flags: Vec::new(),
            // No load balancer has to notice a shutdown. Unlike a flag, the variable can be overridden.
            env: vec![("KVNODE_DRAIN_DELAY".to_owned(), "0s".to_owned())],
            disk_reserve: Some("1Mi"),
            binary: None,
            directory: None,
            id: None,
        }
    }

    /// Returns the number of members, running or not.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Panics if the index is out of range.
    pub fn member(&mut self, index: usize) -> &mut Member {
        self.members.get_mut(index).expect("a member of the cluster")
    }

    /// Panics if the index is out of range.
    pub fn address(&self, index: usize, port: Port) -> std::net::SocketAddr {
        self.members.get(index).expect("a member of the cluster").address(port)
    }

    /// Returns a client with one connection to the member, and this request timeout. It makes one attempt, and also works with members of
    /// the previous release.
    pub fn client_with(&self, tenant: &str, token: &str, index: usize, timeout: Duration) -> Result<Client> {
        let http = client_builder()?.timeout(timeout).pool_max_idle_per_host(1).build()?;
        let endpoint = format!("http://{}/api/v1/tenants/{tenant}", self.address(index, Port::Data));
        let client = Client::with_http(&endpoint, token, http)?.with_attempt_timeout(Duration::MAX);
        Ok(client.without_retries().without_sequences())
    }

    /// Blocks until a shard has a leader, and returns the index of the one with the highest term.
    pub fn shard_leader(&self, shard: u32) -> Result<usize> {
        let found = wait::blocking(wait::TIMEOUT, || {
            let members = self.members.iter().enumerate().filter(|(_, member)| member.shard == shard);
            let leaders = members.filter_map(|(index, member)| {
                let metrics = MemberMetrics::scrape(member.address(Port::Metrics)).ok()?;
                metrics.is_leader.then_some((metrics.term, index))
            });
            leaders.max()
        });
        Ok(found.with_context(|| format!("shard {shard} has no leader"))?.1)
    }

    /// Returns a path in the cluster's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn start_all(&mut self) -> Result<()> {
        (0..self.size()).try_for_each(|index| self.start_member(index))
    }

    /// Starts a member that is not running, and does not wait for it.
    pub fn start_member(&mut self, index: usize) -> Result<()> {
        self.start_member_with(index, &[])
    }

    /// Like [`Cluster::start_member`], with flags for this start only.
    pub fn start_member_with(&mut self, index: usize, flags: &[&str]) -> Result<()> {
        let member = self.members.get(index).context("no such member")?;
        let mut arguments = self.group.member_arguments();
        if member.is_founder {
            let founders = self.members.iter().filter(|peer| peer.is_founder && peer.shard == member.shard);
            let peers: Vec<_> = founders
                .map(|peer| format!("{}={}", peer.name, peer.advertised_address()))
                .collect();
            arguments.extend(self.group.founder_arguments(&member.name, &peers.join(",")));
        }
        arguments.extend(flags.iter().map(ToString::to_string));
        self.member(index).start(&arguments)
    }

    /// Sends SIGKILL to all members, and starts them again.
    pub fn restart_all(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::kill)?;
        self.start_all()
    }

    /// Fails if any member has exited or was stopped.
    pub fn ensure_all_running(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::ensure_running)
    }
}

/// Returns an HTTP client builder without a request timeout.
pub(crate) fn client_builder() -> Result<reqwest::ClientBuilder> {
    Ok(reqwest::Client::builder()
        .tls_backend_preconfigured(without_trust()?)
        .no_proxy()
        .tcp_nodelay(true)
        .connect_timeout(Duration::from_secs(1)))
}
