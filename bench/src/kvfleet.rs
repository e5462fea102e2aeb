//! Members of kvfleet, as `examples/standalone` starts them: mutual TLS between them, tokens checked, limits on.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use kvfleet_local_cluster::{group::GroupConfig, ports, process::Process};

use super::cluster::{Cluster, System, TempDir, poll_until, send_request};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// Values and lists as long as they may be.
const LIMITS: &str = "limits: {maxValueSize: 8Mi, maxListLength: 100000}";

/// Requests a second that [`GREEDY`] may send.
pub const GREEDY_RATE: u32 = 1_000;
/// A tenant that is measured beside `acme`.
pub const OTHER: &str = "other";
/// A tenant with the usual rate limit.
pub const GREEDY: &str = "greedy";

/// What the tenant under load may keep. Its rate is far above what the load needs, and is checked on every request like any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantKind {
    /// Far more than the load writes.
    Store,
    /// A cache of so few keys that nearly every put of the load evicts one.
    FullCache,
}

impl TenantKind {
    fn to_yaml(self, name: &str, rate: u32) -> String {
        let quota = match self {
            TenantKind::Store => "quota: {storage: 100Gi, keys: 100000000}",
            TenantKind::FullCache => "quota: {storage: 100Gi, keys: 1000}\n  eviction: LeastRecentlyUsed",
        };
        format!("- name: {name}\n  {quota}\n  {LIMITS}\n  rateLimit: {{requestsPerSecond: {rate}}}\n")
    }

    /// What its usage says once all of it is in force.
    fn usage_markers(self) -> [&'static str; 2] {
        let eviction = match self {
            TenantKind::Store => "\"eviction\":\"Reject\"",
            TenantKind::FullCache => "\"eviction\":\"LeastRecentlyUsed\"",
        };
        ["\"requestsPerSecond\":1000000", eviction]
    }
}

/// What a tenant shows.
///
/// # Errors
/// When there is no such tenant.
pub fn token(cluster: &Cluster, tenant: &str) -> Result<String> {
    let file = cluster.directory.path().join(format!("tokens/{tenant}.token"));
    Ok(fs::read_to_string(&file)
        .with_context(|| file.display().to_string())?
        .trim()
        .to_owned())
}

/// Members, and tenants that only follow changes, with their tokens.
pub struct FeedCluster {
    /// The members.
    pub cluster: Cluster,
    /// Name and token of each.
    pub tokens: Vec<(String, String)>,
}

/// Starts `members` (1 or 3) new members, and waits until the leader takes a write.
///
/// # Errors
/// When the program is not there, or they do not come up.
pub fn start(binary: &Path, parent: &Path, members: usize, tenant: TenantKind) -> Result<Cluster> {
    start_with_followers(binary, parent, members, tenant, 0).map(|started| started.cluster)
}

/// The same with so many tenants more, whose feeds are not limited by less than the ceiling.
///
/// # Errors
/// As [`start`].
pub fn start_with_followers(binary: &Path, parent: &Path, members: usize, tenant: TenantKind, followers: usize) -> Result<FeedCluster> {
    let follower = |number: usize| format!("follower-{number}");
    let follower_yaml = (0..followers).map(|number| format!("- name: {}\n  limits: {{maxFeeds: 1000}}\n", follower(number)));
    let others = TenantKind::Store.to_yaml(OTHER, 1_000_000) + &TenantKind::Store.to_yaml(GREEDY, GREEDY_RATE);
    let tenants = tenant.to_yaml("acme", 1_000_000) + &others + &follower_yaml.collect::<String>();
    ensure!(
        binary.exists(),
        "{} is not there: cargo build --release --locked -p kvfleet-node --bin kvnode",
        binary.display()
    );
    let directory = TempDir::new(parent, "kvfleet")?;
    let root = directory.path();
    let names = NAMES.get(..members).context("kvfleet runs with up to 3 members here")?;
    let group = GroupConfig::new(binary, root, &tenants)?;
    let base = ports::find_free(5 * members as u16, 0)?;
    let port = move |member: usize, offset: u16| base + 5 * member as u16 + offset;
    let address = |member: usize, offset: u16| format!("127.0.0.1:{}", port(member, offset));
    let peers = names
        .iter()
        .enumerate()
        .map(|(number, name)| format!("{name}={}", address(number, 4)));
    let peers = peers.collect::<Vec<_>>().join(",");

    let mut processes = Vec::new();
    for (number, name) in names.iter().enumerate() {
        let mut command = Command::new(binary);
        command.args(group.arguments(name, &root.join(name), &peers));
        for (offset, listener) in (0..).zip(["listen", "health-listen", "metrics-listen", "admin-listen", "peer-listen"]) {
            command.arg(format!("--{listener}={}", address(number, offset)));
        }
        processes.push(Process::start(&mut command, &root.join(format!("{name}.log")))?);
    }

    let token = poll_until("kvfleet writes a token", &mut processes, || {
        // That of the last one is written last.
        group.token(GREEDY).and_then(|_| group.token("acme")).ok()
    })?;
    // A new group has the usual limits for a moment, between its last feature level and the tenant's own.
    poll_until("the tenant has its limits", &mut processes, || {
        let request =
            format!("GET /api/v1/tenants/acme/usage?consistency=any HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\r\n");
        let usage = send_request(port(members - 1, 0), request.as_bytes()).ok()?;
        let usage = String::from_utf8_lossy(&usage);
        tenant.usage_markers().iter().all(|limit| usage.contains(limit)).then_some(())
    })?;
    let tokens = (0..followers).map(|number| {
        let name = follower(number);
        let token = poll_until("kvfleet writes a token for feeds", &mut processes, || group.token(&name).ok())?;
        // Its limits come after the last feature level, too.
        poll_until("a follower has its limits", &mut processes, || {
            let request = format!(
                "GET /api/v1/tenants/{name}/usage?consistency=any HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\r\n"
            );
            let usage = send_request(port(members - 1, 0), request.as_bytes()).ok()?;
            String::from_utf8_lossy(&usage).contains("\"maxFeeds\":1000").then_some(())
        })?;
        Ok((name, token))
    });
    let tokens = tokens.collect::<Result<Vec<_>>>()?;
    let leader_port = move |member| {
        let metrics = send_request(port(member, 2), b"GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").ok()?;
        let leader_port = String::from_utf8_lossy(&metrics).contains("\nkvfleet_raft_is_leader 1\n");
        leader_port.then(|| port(member, 0))
    };
    let cluster = Cluster::from_members(System::Kvfleet, processes, directory, token, leader_port)?;
    Ok(FeedCluster { cluster, tokens })
}
