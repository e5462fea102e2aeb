//! The activity of a member in one span of time, with a bounded number of tenants.

use std::{cmp::Reverse, sync::Arc};

use kvfleet_api::activity::{Cost, Period, TenantCost, TenantIdentity};
use tokio::time::Instant;

use crate::{
    metering::tenant::Reading,
    runtime::latency::{LatencyCounts, micros},
    state::Tenant,
    telemetry::signals::SignalSample,
};

/// The number of tenants that an interval keeps. It exceeds that of a period, whose ranking sums several intervals.
const MAX_TENANTS: usize = 100;

/// The start or the end of an interval.
#[derive(Clone)]
pub(super) struct Boundary {
    pub(super) at: Instant,
    pub(super) unix_ms: u64,
    pub(super) signals: SignalSample,
}

pub(super) struct Interval {
    pub(super) start: Boundary,
    pub(super) end: Boundary,
    pub(super) costs: CostRanking,
}

/// The costliest tenants, and the sum of the others.
#[derive(Default)]
pub(super) struct CostRanking {
    tenants: Vec<RankedTenant>,
    others: Cost,
    /// The latency of all tenants.
    latency: LatencyCounts,
}

#[derive(Clone)]
struct RankedTenant {
    tenant: Arc<Tenant>,
    reading: Reading,
}

impl CostRanking {
    /// Adds the reading of a tenant. One that has been deleted counts among the others.
    pub(super) fn add(&mut self, tenant: Option<Arc<Tenant>>, reading: Reading) {
        self.latency.merge(&reading.latency);
        match tenant {
            Some(tenant) => self.tenants.push(RankedTenant { tenant, reading }),
            None => self.others += reading.cost,
        }
        if self.tenants.len() >= 2 * MAX_TENANTS {
            self.keep_costliest(MAX_TENANTS);
        }
    }

    /// Frees the memory that only [`CostRanking::add`] needs.
    pub(super) fn finish(mut self) -> Self {
        self.keep_costliest(MAX_TENANTS);
        self.tenants.shrink_to_fit();
        self
    }

    fn merge(&mut self, other: &CostRanking) {
        self.others += other.others;
        self.latency.merge(&other.latency);
        for added in &other.tenants {
            let id = added.tenant.permanent_id();
            match self.tenants.iter_mut().find(|known| known.tenant.permanent_id() == id) {
                Some(known) => known.reading.merge(&added.reading),
                None => self.tenants.push(added.clone()),
            }
        }
    }

    fn keep_costliest(&mut self, count: usize) {
        self.tenants.sort_by_cached_key(|ranked| Reverse(ranked.reading.cost.total_us()));
        for ranked in self.tenants.drain(count.min(self.tenants.len())..) {
            self.others += ranked.reading.cost;
        }
    }
}

/// Sums up consecutive intervals, oldest first, and lists at most `max_tenants`.
pub(super) fn to_period(intervals: &[&Interval], max_tenants: usize) -> Period {
    let mut period = Period::default();
    let Some(first) = intervals.first() else { return period };
    let last = intervals.last().unwrap_or(first);

    let mut costs = CostRanking::default();
    intervals.iter().for_each(|interval| costs.merge(&interval.costs));
    costs.keep_costliest(max_tenants);

    period.end_ms = last.end.unix_ms;
    period.duration_ms = micros(last.end.at.duration_since(first.start.at)) / 1_000;
    period.tenants = costs.tenants.iter().map(RankedTenant::to_tenant_cost).collect();
    period.others = costs.others;
    period.signals = last.end.signals.since(&first.start.signals);
    period.signals.requests = costs.latency.summary();
    period
}

impl RankedTenant {
    fn to_tenant_cost(&self) -> TenantCost {
        let mut cost = TenantCost::default();
        cost.tenant = identity(&self.tenant);
        cost.cost = self.reading.cost;
        cost.latency = self.reading.latency.summary();
        cost.hottest_key_requests = self.reading.hottest_key_requests;
        cost
    }
}

pub(super) fn identity(tenant: &Tenant) -> TenantIdentity {
    let mut identity = TenantIdentity::default();
    identity.uid.clone_from(&tenant.config.uid);
    identity.name = Some(tenant.name.clone());
    identity
}
