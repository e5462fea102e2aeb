//! Starts a kvfleet cluster like `examples/standalone` does: with mutual TLS between members, token checks and limits.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use kvfleet_local_cluster::{group::GroupConfig, ports, process::Process};

use super::cluster::{Cluster, System, TempDir, poll_until, send_request};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The maximum value size and list length.
const LIMITS: &str = "limits: {maxValueSize: 8Mi, maxListLength: 100000}";

/// A second tenant, which runs alongside `acme`.
pub const OTHER: &str = "other";

/// Quota of the tenant under load. Its rate limit is far above the load, but is still checked on every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantKind {
    /// A quota far above what the load writes.
    Store,
    /// A cache so small that nearly every put evicts a record.
    FullCache,
}

impl TenantKind {
    fn to_yaml(self, name: &str) -> String {
        let quota = match self {
            TenantKind::Store => "quota: {storage: 100Gi, keys: 100000000}",
            TenantKind::FullCache => "quota: {storage: 100Gi, keys: 1000}\n  eviction: LeastRecentlyUsed",
        };
        format!("- name: {name}\n  {quota}\n  {LIMITS}\n  rateLimit: {{requestsPerSecond: 1000000}}\n")
    }

    /// Returns fragments that the usage response contains once all limits are applied.
    fn usage_markers(self) -> [&'static str; 2] {
        let eviction = match self {
            TenantKind::Store => "\"eviction\":\"Reject\"",
            TenantKind::FullCache => "\"eviction\":\"LeastRecentlyUsed\"",
        };
        ["\"requestsPerSecond\":1000000", eviction]
    }
}

/// Reads the token of `tenant`.
pub fn token(cluster: &Cluster, tenant: &str) -> Result<String> {
    let file = cluster.directory.path().join(format!("tokens/{tenant}.token"));
    Ok(fs::read_to_string(&file)
        .with_context(|| file.display().to_string())?
        .trim()
        .to_owned())
}

/// A cluster with additional tenants that only open change feeds.
pub struct FeedCluster {
    pub cluster: Cluster,
    /// Name and token of each additional tenant.
    pub tokens: Vec<(String, String)>,
}

/// Starts a new cluster of 1 or 3 members and waits until the leader accepts a write.
pub fn start(binary: &Path, parent: &Path, members: usize, tenant: TenantKind) -> Result<Cluster> {
    start_with_tenants(binary, parent, members, tenant, "").map(|(cluster, _)| cluster)
}

/// Like [`start`], with `followers` additional tenants that have the highest allowed feed limit.
pub fn start_with_followers(binary: &Path, parent: &Path, members: usize, tenant: TenantKind, followers: usize) -> Result<FeedCluster> {
    let follower = |number: usize| format!("follower-{number}");
    let follower_yaml = (0..followers).map(|number| format!("- name: {}\n  limits: {{maxFeeds: 1000}}\n", follower(number)));
    let (mut cluster, group) = start_with_tenants(binary, parent, members, tenant, &follower_yaml.collect::<String>())?;
    let last_port = data_ports(&cluster).pop().context("no member")?;
    let tokens = (0..followers).map(|number| {
        let name = follower(number);
        let token = poll_until("kvfleet writes a token for feeds", &mut cluster.members, || group.token(&name).ok())?;
        // These limits are applied only after the last feature level.
        poll_until("a feed tenant has its limits", &mut cluster.members, || {
            let request = format!(
                "GET /api/v1/tenants/{name}/usage?consistency=any HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\r\n"
            );
            let usage = send_request(last_port, request.as_bytes()).ok()?;
            String::from_utf8_lossy(&usage).contains("\"maxFeeds\":1000").then_some(())
        })?;
        Ok((name, token))
    });
    let tokens = tokens.collect::<Result<Vec<_>>>()?;
    Ok(FeedCluster { cluster, tokens })
}

/// Like [`start`], with the additional tenants in the YAML items `more`. Also returns the members' shared files.
pub fn start_with_tenants(binary: &Path, parent: &Path, members: usize, tenant: TenantKind, more: &str) -> Result<(Cluster, GroupConfig)> {
    start_with_command(binary, parent, members, tenant, more, |_| Ok(Command::new(binary)))
}

/// Like [`start_with_tenants`]. `command` returns the command that runs `binary` for the member with the given name.
pub fn start_with_command(
    binary: &Path,
    parent: &Path,
    members: usize,
    tenant: TenantKind,
    more: &str,
    mut command: impl FnMut(&str) -> Result<Command>,
) -> Result<(Cluster, GroupConfig)> {
    let tenants = tenant.to_yaml("acme") + &TenantKind::Store.to_yaml(OTHER) + more;
    ensure!(
        binary.exists(),
        "{} does not exist: run cargo build --release --locked -p kvfleet-node --bin kvnode",
        binary.display()
    );
    let directory = TempDir::new(parent, "kvfleet")?;
    let root = directory.path();
    let names = NAMES.get(..members).context("the benchmark supports at most 3 kvfleet members")?;
    let group = GroupConfig::new(binary, root, &tenants)?;
    let base = ports::find_free(5 * members as u16)?;
    let port = move |member: usize, offset: u16| base + 5 * member as u16 + offset;
    let address = |member: usize, offset: u16| format!("127.0.0.1:{}", port(member, offset));
    let peers = names
        .iter()
        .enumerate()
        .map(|(number, name)| format!("{name}={}", address(number, 4)));
    let peers = peers.collect::<Vec<_>>().join(",");

    let mut processes = Vec::new();
    for (number, name) in names.iter().enumerate() {
        let mut command = command(name)?;
        command.args(group.arguments(name, &root.join(name), &peers));
        command.args(ports::listen_arguments(port(number, 0)));
        processes.push(Process::start(&mut command, &root.join(format!("{name}.log")))?);
    }

    let token = poll_until("kvfleet writes a token", &mut processes, || {
        // Tokens are written in the order of the tenants.
        group.token(OTHER).and_then(|_| group.token("acme")).ok()
    })?;
    // A new cluster briefly has the default limits: the tenant's own are applied after the last feature level.
    poll_until("the tenant has its limits", &mut processes, || {
        let request =
            format!("GET /api/v1/tenants/acme/usage?consistency=any HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\r\n");
        let usage = send_request(port(members - 1, 0), request.as_bytes()).ok()?;
        let usage = String::from_utf8_lossy(&usage);
        tenant.usage_markers().iter().all(|limit| usage.contains(limit)).then_some(())
    })?;
    let leader_port = move |member| {
        let metrics = send_request(port(member, 2), b"GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").ok()?;
        let is_leader = String::from_utf8_lossy(&metrics).contains("\nkvfleet_raft_is_leader 1\n");
        is_leader.then(|| port(member, 0))
    };
    Ok((
        Cluster::from_members(System::Kvfleet, processes, directory, token, leader_port)?,
        group,
    ))
}

/// Returns the data port of each member.
pub fn data_ports(cluster: &Cluster) -> Vec<u16> {
    let first = cluster.address.port() - 5 * cluster.leader as u16;
    (first..).step_by(5).take(cluster.members.len()).collect()
}
