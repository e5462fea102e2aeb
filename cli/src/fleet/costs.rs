//! Sums the costs of tenants over the members' activity reports.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::activity::{ActivityReport, Cost, Period, TenantCost, TenantIdentity};
use serde::Serialize;

use super::related::TenantSummary;
use crate::metrics::{Activity, OTHER_TENANTS, Sample};

/// Starts the name of a tenant that is known only by its uid.
const UID_PREFIX: &str = "uid:";

/// Finds the names of the tenants in a report, which has only uids on the metrics port.
#[derive(Clone, Debug, Default)]
pub struct TenantNames {
    by_uid: BTreeMap<String, String>,
    flags_by_name: BTreeMap<String, String>,
    /// Whether the cluster runs without Kubernetes, so that a file defines its tenants.
    pub has_tenants_file: bool,
}

impl TenantNames {
    pub fn of<'a>(tenants: impl IntoIterator<Item = &'a TenantSummary>) -> Self {
        let mut names = TenantNames::default();
        // A Tenant that was never placed may have the name of one that was.
        for tenant in tenants.into_iter().filter(|tenant| tenant.shard.is_some()) {
            names
                .by_uid
                .extend(tenant.uids.iter().map(|uid| (uid.clone(), tenant.name.clone())));
            names.flags_by_name.insert(tenant.name.clone(), tenant.flags());
        }
        names
    }

    /// Returns the name in URLs, or `uid:` and the uid if the caller may not list the Tenant.
    pub fn name(&self, tenant: &TenantIdentity) -> String {
        let name = tenant.name.as_ref().or_else(|| self.by_uid.get(&tenant.uid));
        name.cloned().unwrap_or_else(|| format!("{UID_PREFIX}{}", tenant.uid))
    }

    /// Returns the flags with which a command selects the tenant, or `None` if only its uid is known.
    pub fn flags(&self, name: &str) -> Option<String> {
        if name.starts_with(UID_PREFIX) {
            return None;
        }
        Some(self.flags_by_name.get(name).cloned().unwrap_or_else(|| format!("-t {name}")))
    }
}

/// A tenant's cost per second, summed over the members. Each member has its own periods, so their totals cannot be added.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CostRates {
    /// CPU time and the estimated time of writes.
    pub cores: f64,
    pub script_cores: f64,
    pub requests_per_second: f64,
    pub refused_per_second: f64,
    /// Refusals and delays by the tenant's rate limit.
    pub rate_limited_per_second: f64,
    pub hottest_key_requests_per_second: f64,
    pub log_bytes_per_second: f64,
    /// The average number of requests that the scheduler or the rate limit is delaying.
    pub throttled_requests: f64,
    /// The highest of the members' values.
    pub p99_us: u64,
}

impl CostRates {
    fn add_cost(&mut self, cost: &Cost, period: &Period) {
        let per_second = |value: u64| value as f64 / seconds(period);
        self.cores += per_second(cost.total_us()) / 1e6;
        self.script_cores += per_second(cost.script_us) / 1e6;
        self.requests_per_second += per_second(cost.requests);
        self.refused_per_second += per_second(cost.refused);
        self.rate_limited_per_second += per_second(cost.rate_limited);
        self.log_bytes_per_second += per_second(cost.log_bytes);
        self.throttled_requests += per_second(cost.throttled_us) / 1e6;
    }

    fn add_tenant(&mut self, tenant: &TenantCost, period: &Period) {
        self.add_cost(&tenant.cost, period);
        self.hottest_key_requests_per_second += tenant.hottest_key_requests as f64 / seconds(period);
        self.p99_us = self.p99_us.max(tenant.latency.p99_us);
    }
}

/// Returns the length of a period. It counts as at least a second, so that a period that has just begun shows no extreme rates.
pub fn seconds(period: &Period) -> f64 {
    (period.duration_ms as f64 / 1e3).max(1.0)
}

/// Returns the rates of one period of each member, by tenant. The tenants that a member does not list are under [`OTHER_TENANTS`].
pub fn rates_by_tenant<'a>(periods: impl IntoIterator<Item = &'a Period>, names: &TenantNames) -> BTreeMap<String, CostRates> {
    let mut rates = BTreeMap::<String, CostRates>::new();
    for period in periods {
        for tenant in &period.tenants {
            rates.entry(names.name(&tenant.tenant)).or_default().add_tenant(tenant, period);
        }
        if period.others != Cost::default() {
            rates.entry(OTHER_TENANTS.to_owned()).or_default().add_cost(&period.others, period);
        }
    }
    rates
}

/// The cost of one tenant. A share is a fraction of the cost of all tenants.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantCosts {
    /// The sums of the last 15 minutes.
    #[serde(flatten)]
    pub total: Cost,
    /// The average of the last 15 minutes.
    pub cores: f64,
    pub share: f64,
    /// The last 20 to 30 seconds.
    pub recent: CostRates,
    pub recent_share: f64,
}

impl TenantCosts {
    /// Returns the sort key. The tenant with most of the current cost is first, and a culprit of a few minutes ago stays near the top.
    pub fn rank(&self) -> f64 {
        if self.recent_share > 0.5 {
            return f64::INFINITY;
        }
        self.cores.max(self.recent.cores)
    }

    pub fn transferred_bytes(&self) -> u64 {
        self.total.received_bytes.saturating_add(self.total.sent_bytes)
    }
}

/// The costs of a cluster's tenants.
#[derive(Debug, Default)]
pub struct Costs {
    /// By name. An absent tenant is idle, or is part of [`OTHER_TENANTS`].
    pub tenants: BTreeMap<String, TenantCosts>,
    /// The time that the totals cover. It is below 15 minutes if all members have started since then.
    pub span: Duration,
}

impl Costs {
    /// Returns `None` without a report.
    pub fn of(activity: &Activity, names: &TenantNames) -> Option<Self> {
        let span_ms = |report: &ActivityReport| report.minutes.iter().map(|minute| minute.duration_ms).fold(0, u64::saturating_add);
        let span = Duration::from_millis(activity.reports.iter().map(|report| span_ms(report)).max()?);

        let mut tenants = BTreeMap::<String, TenantCosts>::new();
        for minute in activity.reports.iter().flat_map(|report| &report.minutes) {
            for tenant in &minute.tenants {
                tenants.entry(names.name(&tenant.tenant)).or_default().total += tenant.cost;
            }
            if minute.others != Cost::default() {
                tenants.entry(OTHER_TENANTS.to_owned()).or_default().total += minute.others;
            }
        }
        for (name, rates) in rates_by_tenant(activity.reports.iter().map(|report| &report.recent), names) {
            tenants.entry(name).or_default().recent = rates;
        }

        let all_us: f64 = tenants.values().map(|costs| costs.total.total_us() as f64).sum();
        let all_recent: f64 = tenants.values().map(|costs| costs.recent.cores).sum();
        for costs in tenants.values_mut() {
            let own_us = costs.total.total_us() as f64;
            costs.cores = own_us / 1e6 / span.as_secs_f64().max(1.0);
            costs.share = fraction(own_us, all_us);
            costs.recent_share = fraction(costs.recent.cores, all_recent);
        }
        Some(Costs { tenants, span })
    }
}

/// Returns 0 if `whole` is 0.
pub fn fraction(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

/// Says why costs are absent or too low, unless a member that does not respond is the reason.
pub fn hint(sample: &Sample) -> Option<String> {
    let responds = |name: &str| sample.members.iter().any(|member| member.name == name && member.error.is_none());
    let failure = sample.activity.failures.iter().find(|failure| responds(&failure.member))?;
    Some(format!("The costs omit {}: {}.", failure.member, failure.cause))
}
