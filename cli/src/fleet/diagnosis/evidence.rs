//! The metrics of one shard on which the rules operate, and the thresholds of high latency.

use std::collections::BTreeSet;

use kvfleet_api::activity::{Latency, Signals};

use crate::{
    fleet::{
        costs::{self, CostRates, TenantNames, fraction},
        page::{micros, percent},
    },
    metrics::{Activity, OTHER_TENANTS},
};

pub const MIN_SAMPLES_FOR_MEDIAN: u64 = 10;
/// With fewer samples, the 99th percentile is a single request.
const MIN_SAMPLES_FOR_P99: u64 = 100;

const ELEVATED_MEDIAN_US: u64 = 10_000;
const ELEVATED_P99_US: u64 = 25_000;
const HIGH_MEDIAN_US: u64 = 30_000;
const HIGH_P99_US: u64 = 100_000;

/// The share of its periods in which a member reaches the CPU limit. Short bursts reach it in a few.
const THROTTLED_SHARE: f64 = 0.2;
const MIN_THROTTLED_PERIODS: u64 = 10;
/// The average number of a member's threads that wait for a CPU.
const STARVED_THREADS: f64 = 0.5;
/// The period of a CPU limit on Kubernetes.
const CPU_PERIOD_US: f64 = 100_000.0;

/// The share of the time for which a stalling member does not run.
const STALLED_SHARE: f64 = 0.1;
/// A member that has just started has a short period, in which brief stalls have a large share.
const MIN_STALLED_US: u64 = 2_000_000;
/// Fewer stalls are an event that is over, unless the requests show it too.
const MIN_STALLS: u64 = 3;
/// A lack of CPU time stops at least this many threads during a stall, because each runtime has its own timers.
const STALLED_THREADS: f64 = 2.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Normal,
    /// An incident only if there is clear evidence of a cause. A busy cluster on network disks can be at this level.
    Elevated,
    /// An incident even without a known cause.
    High,
}

impl Level {
    fn of(latency: Latency) -> Self {
        let median_us = if latency.count >= MIN_SAMPLES_FOR_MEDIAN {
            latency.p50_us
        } else {
            0
        };
        let p99_us = if latency.count >= MIN_SAMPLES_FOR_P99 { latency.p99_us } else { 0 };
        if median_us >= HIGH_MEDIAN_US || p99_us >= HIGH_P99_US {
            Level::High
        } else if median_us >= ELEVATED_MEDIAN_US || p99_us >= ELEVATED_P99_US {
            Level::Elevated
        } else {
            Level::Normal
        }
    }
}

pub struct MemberEvidence<'a> {
    pub name: &'a str,
    pub is_leader: bool,
    /// The time that `signals` covers.
    pub seconds: f64,
    pub signals: &'a Signals,
}

impl MemberEvidence<'_> {
    /// The latency that the member's clients see. Its own measurements start only after a stall.
    pub fn level(&self) -> Level {
        if self.is_stalling() { Level::High } else { self.measured_level() }
    }

    /// Includes commits and read barriers, because many fast requests of another kind can hide them.
    fn measured_level(&self) -> Level {
        let signals = self.signals;
        Level::of(signals.requests)
            .max(Level::of(signals.commit))
            .max(Level::of(signals.read_barrier))
    }

    pub fn throttled_share(&self) -> f64 {
        fraction(self.signals.cpu_throttled_periods as f64, self.signals.cpu_periods as f64)
    }

    pub fn is_throttled(&self) -> bool {
        self.reaches_visible_limit() || self.cpus_stopped_by_parent() >= THROTTLED_SHARE
    }

    pub fn reaches_visible_limit(&self) -> bool {
        self.signals.cpu_throttled_periods >= MIN_THROTTLED_PERIODS && self.throttled_share() >= THROTTLED_SHARE
    }

    /// The average number of CPUs on which the limit of a cgroup that the member cannot see has stopped it.
    ///
    /// Such a limit adds throttled time, but no periods. A visible limit explains at most one period on each CPU for each time it is reached.
    pub fn cpus_stopped_by_parent(&self) -> f64 {
        let signals = self.signals;
        let explained_us = signals.cpu_throttled_periods as f64 * CPU_PERIOD_US * f64::from(signals.cpus);
        (signals.cpu_throttled_us as f64 - explained_us).max(0.0) / 1e6 / self.seconds
    }

    pub fn stalled_share(&self) -> f64 {
        (self.signals.stalled_us as f64 / 1e6 / self.seconds).min(1.0)
    }

    pub fn has_long_stalls(&self) -> bool {
        self.signals.stalled_us >= MIN_STALLED_US && self.stalled_share() >= STALLED_SHARE
    }

    pub fn is_stalling(&self) -> bool {
        self.has_long_stalls() && (self.signals.stalls >= MIN_STALLS || self.measured_level() == Level::High)
    }

    /// Whether it stalls, and neither a CPU limit nor its waits for a CPU explain that.
    pub fn has_unexplained_stalls(&self) -> bool {
        let lacks_cpu = self.is_starved() && self.waiting_threads() >= STALLED_THREADS * self.stalled_share();
        self.is_stalling() && !self.is_throttled() && !lacks_cpu
    }

    pub fn cores(&self) -> f64 {
        self.signals.cpu_us as f64 / 1e6 / self.seconds
    }

    pub fn waiting_threads(&self) -> f64 {
        self.signals.cpu_wait_us as f64 / 1e6 / self.seconds
    }

    /// Whether its threads wait for a CPU longer than they run, although no limit stops them.
    pub fn is_starved(&self) -> bool {
        !self.is_throttled() && self.waiting_threads() >= STARVED_THREADS.max(self.cores())
    }
}

pub struct ShardEvidence<'a> {
    pub index: u32,
    pub members: Vec<MemberEvidence<'a>>,
    /// The costliest first.
    pub tenants: Vec<(String, CostRates)>,
    /// The cost of all tenants, including those that the reports do not list.
    cores: f64,
    /// The tenants with high latency on any member.
    slow_tenants: BTreeSet<String>,
}

impl<'a> ShardEvidence<'a> {
    pub fn of(index: u32, activity: &'a Activity, names: &TenantNames) -> Self {
        let reports = || activity.reports.iter().filter(move |report| report.shard == index);
        let members = reports().map(|report| MemberEvidence {
            name: &report.member,
            is_leader: report.is_leader,
            seconds: costs::seconds(&report.recent),
            signals: &report.recent.signals,
        });

        let mut rates = costs::rates_by_tenant(reports().map(|report| &report.recent), names);
        let cores = rates.values().map(|rates| rates.cores).sum();
        rates.remove(OTHER_TENANTS);
        let mut tenants = Vec::from_iter(rates);
        tenants.sort_by(|(_, a), (_, b)| b.cores.total_cmp(&a.cores));

        let listed = reports().flat_map(|report| &report.recent.tenants);
        let slow = listed.filter(|tenant| Level::of(tenant.latency) == Level::High);

        ShardEvidence {
            index,
            slow_tenants: slow.map(|tenant| names.name(&tenant.tenant)).collect(),
            members: members.collect(),
            tenants,
            cores,
        }
    }

    pub fn leader(&self) -> Option<&MemberEvidence<'a>> {
        self.members.iter().find(|member| member.is_leader)
    }

    pub fn member(&self, name: &str) -> Option<&MemberEvidence<'a>> {
        self.members.iter().find(|member| member.name == name)
    }

    pub fn level(&self) -> Level {
        self.members.iter().map(MemberEvidence::level).max().unwrap_or(Level::Normal)
    }

    pub fn share(&self, rates: &CostRates) -> f64 {
        fraction(rates.cores, self.cores)
    }

    pub fn active_tenants(&self) -> usize {
        self.tenants.iter().filter(|(_, rates)| rates.requests_per_second > 0.0).count()
    }

    /// Whether latency is high for the tenants beside `culprits`. If there are none, the latency of the shard decides.
    pub fn is_slow_beside(&self, culprits: &[&str]) -> bool {
        let is_stalling = self.members.iter().any(MemberEvidence::is_stalling);
        if is_stalling || self.active_tenants() <= culprits.len() {
            return self.level() == Level::High;
        }
        self.slow_tenants.iter().any(|tenant| !culprits.contains(&tenant.as_str()))
    }

    /// Whether one tenant has high latency, while other tenants, commits and read barriers do not.
    pub fn is_only_one_tenant_slow(&self) -> bool {
        let Some(slow) = self.slow_tenants.iter().find(|tenant| *tenant != OTHER_TENANTS) else {
            return false;
        };
        let signals = self.members.iter().map(|member| member.signals);
        let mut shared = signals.flat_map(|signals| [signals.commit, signals.read_barrier]);
        !self.is_slow_beside(&[slow.as_str()]) && shared.all(|latency| Level::of(latency) < Level::High)
    }

    /// Whether a fault of these members delays requests.
    ///
    /// A commit waits for the leader and for the fastest majority. So a minority of followers delays only the requests that it serves.
    pub fn is_delayed_by(&self, faulty: &[&str]) -> bool {
        let size = self
            .leader()
            .map_or(0, |leader| leader.signals.peers.len() + 1)
            .max(self.members.len());
        let has_leader = self.leader().is_some_and(|leader| faulty.contains(&leader.name));
        if has_leader || faulty.len() * 2 >= size {
            return self.level() >= Level::Elevated;
        }

        // If the other members are as slow, the cause is one that they share.
        let level_of = |is_faulty: bool| {
            let selected = self.members.iter().filter(|member| faulty.contains(&member.name) == is_faulty);
            selected.map(MemberEvidence::level).max().unwrap_or(Level::Normal)
        };
        level_of(true) > level_of(false)
    }

    /// Describes the latency of the slowest member, and that of commits if they are slow. Adds the stalls, which neither includes.
    pub fn latency(&self) -> String {
        let slowest = self.members.iter().max_by_key(|member| member.signals.requests.p99_us);
        let describe = |member: &MemberEvidence<'_>| format!("request p99 {} on {}", micros(member.signals.requests.p99_us), member.name);
        let mut facts = Vec::from_iter(slowest.map(describe));

        let commit = self.leader().map(|leader| leader.signals.commit);
        let slow_commit = commit.filter(|commit| commit.p50_us >= ELEVATED_MEDIAN_US);
        facts.extend(slow_commit.map(|commit| format!("median commit {}", micros(commit.p50_us))));
        facts.extend(self.stalls());
        facts.join(", ")
    }

    /// Describes each member that has not run for a large part of the time.
    pub fn stalls(&self) -> impl Iterator<Item = String> {
        let stalled = self.members.iter().filter(|member| member.has_long_stalls());
        stalled.map(|member| format!("{} did not run for {} of the time", member.name, percent(member.stalled_share())))
    }
}
