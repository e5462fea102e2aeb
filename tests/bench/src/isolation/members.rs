//! The cluster under test: three members that share one CPU and have a memory limit each, with their tenants and records.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kvfleet_harness::{
    cluster::{MemberMetrics, Port},
    fault_cluster::{self, MemoryCgroup},
    process,
};

use super::{
    client::{Connection, TenantClient},
    light,
    loads::{self, BUSY, LIMITED, RATE_LIMIT},
    scheduling,
};
use crate::{
    cluster::Cluster,
    kvfleet::{self, TenantKind},
    launcher::Launcher,
};

/// The light tenant.
pub(super) const LIGHT: &str = "acme";
/// Names and weights of the weighted tenants.
pub(super) const WEIGHTED: [(&str, u32); 2] = [("weight-1", 1), ("weight-3", 3)];

/// A member stops counting a tenant as active within this time of its last request.
pub(super) const INACTIVE_AFTER: Duration = Duration::from_millis(2_200);

const MEMORY_LIMIT: u64 = 512 << 20;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The elections and member exits since the previous observation.
#[derive(Clone, Copy, Default)]
pub(super) struct Disruptions {
    pub elections: u64,
    pub exits: usize,
}

/// CPU times in seconds at one instant.
pub(super) struct UsageMeter {
    at: Instant,
    members: f64,
    clients: f64,
}

pub(super) struct ConfinedMembers {
    cluster: Cluster,
    /// The highest Raft term at the last observation.
    term: u64,
    /// Declared after `cluster`, because only an empty cgroup can be removed.
    _cgroups: Vec<MemoryCgroup>,
}

impl ConfinedMembers {
    /// Starts the members and writes the records. Without `weighted` tenants, `kvnode` need not support weights.
    pub(super) fn start(launcher: &Launcher, weighted: &[(&'static str, u32)]) -> Result<Self> {
        let rate_limit = format!("  rateLimit: {{requestsPerSecond: {RATE_LIMIT}, burst: {RATE_LIMIT}}}\n");
        let mut tenants = vec![(BUSY, String::new(), loads::RECORDS), (LIMITED, rate_limit, light::RECORDS)];
        tenants.extend(
            weighted
                .iter()
                .map(|(name, weight)| (*name, format!("  weight: {weight}\n"), loads::RECORDS)),
        );
        let yaml = tenants
            .iter()
            .map(|(name, fields, _)| format!("- name: {name}\n  limits: {{maxFeeds: 1000}}\n{fields}"));

        let cpu = scheduling::pin_clients()?;
        let mut local = launcher.build_kvfleet(3, TenantKind::Store, &yaml.collect::<String>())?;
        let confine = |member| fault_cluster::confine(member, MEMORY_LIMIT, Some(cpu));
        let cgroups = local.members.iter_mut().map(confine).collect::<Result<_>>()?;
        let (cluster, group) = kvfleet::start(local, TenantKind::Store).with_context(|| match weighted {
            [] => "cannot start the members",
            _ => "cannot start the members; for a kvnode that does not support weights, pass --skip weights",
        })?;
        let mut members = ConfinedMembers {
            cluster,
            term: 0,
            _cgroups: cgroups,
        };
        for (name, _, records) in tenants {
            kvfleet::wait_for_limit(&mut members.cluster, &group, name, "\"maxFeeds\":1000")?;
            let client = members.client(name)?;
            write(&client, loads::small_records(&client, records))?;
        }
        let light = members.client(LIGHT)?;
        let busy = members.client(BUSY)?;
        light::LightTenant::prepare(&light)?;
        write(&busy, loads::large_records(&busy))?;
        members.observe()?;
        Ok(members)
    }

    /// Returns a client that sends to the leader.
    pub(super) fn client(&self, name: &'static str) -> Result<TenantClient> {
        TenantClient::new(&self.cluster, name)
    }

    /// Returns the members' PIDs, separated by commas. The leader's is first.
    pub(super) fn pids(&self) -> String {
        let mut pids: Vec<_> = self.cluster.members.iter().map(|member| member.id().to_string()).collect();
        pids.rotate_left(self.cluster.leader);
        pids.join(",")
    }

    /// Waits up to [`SETTLE_TIMEOUT`] for the members to finish their background work.
    pub(super) fn settle(&self) -> Result<bool> {
        self.cluster.wait_idle_for(SETTLE_TIMEOUT)
    }

    /// Omits members that have exited, which [`ConfinedMembers::observe`] reports.
    pub(super) fn usage_meter(&self) -> UsageMeter {
        let members = self.cluster.members.iter().filter_map(|member| member.usage().ok());
        UsageMeter {
            at: Instant::now(),
            members: members.map(|usage| usage.cpu).sum(),
            clients: process::own_usage().unwrap_or_default().cpu,
        }
    }

    /// Describes the use of both CPUs since `before`, and the current memory of the largest member.
    pub(super) fn describe_usage(&self, before: &UsageMeter) -> String {
        let now = self.usage_meter();
        let percent = |cpu: f64| 100.0 * cpu / (now.at - before.at).as_secs_f64();
        let members = self.cluster.members.iter().filter_map(|member| member.usage().ok());
        format!(
            "CPU of the members {:.0}%, of the clients {:.0}%; largest member {} MiB",
            percent(now.members - before.members),
            percent(now.clients - before.clients),
            members.map(|usage| usage.resident >> 20).max().unwrap_or_default()
        )
    }

    /// Counts exits and term changes, and finds the current leader. Prints the end of the log of a member that has exited.
    pub(super) fn observe(&mut self) -> Result<Disruptions> {
        let mut disruptions = Disruptions::default();
        let previous = self.term;
        let addresses: Vec<_> = self.cluster.member_addresses(Port::Metrics).collect();
        for (member, address) in self.cluster.members.iter_mut().zip(addresses) {
            if let Some(status) = member.try_wait()? {
                eprintln!("a member exited with {status}; its log ends with\n{}", member.log_tail());
                disruptions.exits += 1;
                continue;
            }
            let metrics = MemberMetrics::scrape(address)?;
            anyhow::ensure!(metrics.term > 0, "a member has no metric kvfleet_raft_term");
            self.term = self.term.max(metrics.term);
        }
        disruptions.elections = self.term - previous;
        if disruptions.exits == 0 {
            self.cluster.refresh_leader()?;
        }
        Ok(disruptions)
    }
}

fn write(client: &TenantClient, mut requests: impl Iterator<Item = Vec<u8>>) -> Result<()> {
    let mut connection = Connection::new(client.address);
    let written = requests.try_for_each(|request| connection.send(&request).map(drop));
    written.with_context(|| format!("cannot write the records of {}", client.name))
}
