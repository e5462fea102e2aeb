//! Starts a kvfleet cluster like `examples/standalone` does: with mutual TLS between members, token checks and limits.

use std::fs;

use anyhow::{Context, Result, ensure};
use kvfleet_harness::{
    cluster::{self as local, Member, MemberMetrics, Port},
    group::GroupConfig,
    wait,
};

use super::{
    cluster::{Cluster, System, poll_until, send_request},
    load,
};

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
    pub(crate) fn to_yaml(self, name: &str) -> String {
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

/// Returns a tenant's usage and limits as JSON, from the local state of a member.
fn usage(port: u16, tenant: &str, token: &str) -> Result<String> {
    let path = format!("/api/v1/tenants/{tenant}/usage?consistency=any");
    let request = format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\r\n");
    Ok(String::from_utf8(send_request(port, request.as_bytes())?)?)
}

/// Waits until a tenant's usage contains `marker` on every member, and returns its token. A new cluster applies some limits only after
/// the last feature level.
pub fn wait_for_limit(cluster: &mut Cluster, group: &GroupConfig, tenant: &str, marker: &str) -> Result<String> {
    poll_until(&format!("the tenant {tenant} has its limits"), &mut cluster.members, || {
        let token = group.token(tenant).ok()?;
        let has_limit = |port: &u16| usage(*port, tenant, &token).is_ok_and(|usage| usage.contains(marker));
        cluster.data_ports.iter().all(has_limit).then_some(token)
    })
}

/// Like [`start`], with the Redis port and a [`TenantKind::Store`].
pub fn start_with_redis(mut local: local::Cluster) -> Result<(Cluster, GroupConfig)> {
    for member in &mut local.members {
        member.flags.push(format!("--redis-listen={}", member.address(Port::Redis)));
    }
    let (cluster, group) = start(local, TenantKind::Store)?;

    // Below its highest feature level, a new cluster refuses some Redis commands, and may not page collections.
    load::runtime()?.block_on(wait::until(wait::TIMEOUT, async || {
        let report = group.admin()?.members(cluster.leader_address(Port::Admin)).await?;
        let is_raised = report.level == Some(report.supported_levels.highest);
        ensure!(is_raised, "the feature level is not raised");
        Ok(())
    }))?;
    Ok((cluster, group))
}

/// Starts the members, and waits until the leader accepts a write. Also returns their shared files.
pub fn start(mut local: local::Cluster, tenant: TenantKind) -> Result<(Cluster, GroupConfig)> {
    local.start_all()?;
    let mut processes = local.members.iter_mut().map(Member::take_process).collect::<Result<Vec<_>>>()?;
    let local::Cluster { members, group, .. } = local;
    let token = poll_until("kvfleet writes a token", &mut processes, || {
        // Tokens are written in the order of the tenants.
        group.token(OTHER).and_then(|_| group.token("acme")).ok()
    })?;
    let data_ports = members.iter().map(|member| member.address(Port::Data).port()).collect();
    let leader_port = move |index: usize| {
        let member = members.get(index)?;
        let metrics = MemberMetrics::scrape(member.address(Port::Metrics)).ok()?;
        metrics.is_leader.then(|| member.address(Port::Data).port())
    };
    let mut cluster = Cluster::from_members(System::Kvfleet, processes, local.directory, token, leader_port)?;
    cluster.data_ports = data_ports;
    for marker in tenant.usage_markers() {
        wait_for_limit(&mut cluster, &group, "acme", marker)?;
    }
    Ok((cluster, group))
}
