//! Joins the members' metrics with the tenants' costs and usage.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

use crate::{
    error::Result,
    fleet::{
        costs::{self, Costs, TenantCosts, TenantNames},
        diagnosis::{Diagnosis, diagnose},
        quotas,
        related::{TenantSummary, Tenants},
        summary::ClusterSummary,
        target::{Access, Target},
    },
    metrics::{MemberSample, OTHER_TENANTS, Rates, Sample, Sampler, TenantMetrics},
};

/// Listing the tenants costs far more than a scrape.
const USAGE_INTERVAL: Duration = Duration::from_secs(15);

/// One output of `top`. Most fields are those of [`Sample`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Frame {
    pub namespace: Option<String>,
    pub name: String,
    pub time: Timestamp,
    pub complete: bool,
    pub total: Option<Rates>,
    pub members: Vec<MemberSample>,
    pub tenant_metrics: TenantMetrics,
    /// The costliest first.
    pub tenants: Vec<TenantLoad>,
    pub warnings: Vec<String>,
    pub diagnoses: Vec<Diagnosis>,
    /// The time that the tenants' costs cover. `None` if no member reports costs.
    pub cost_seconds: Option<u64>,
    /// The reason why costs are absent or too low.
    pub cost_hint: Option<String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantLoad {
    pub name: String,
    pub namespace: Option<String>,
    pub shard: Option<u32>,
    /// Needs tenant metrics.
    pub rates: Option<Rates>,
    /// `None` if no member reports costs.
    pub cost: Option<TenantCosts>,
    pub storage_bytes: Option<u64>,
    pub storage_quota_bytes: Option<u64>,
    pub keys: Option<u64>,
    pub key_quota: Option<u64>,
    pub usage_exact: bool,
}

impl TenantLoad {
    /// Returns the rate between two scrapes, or else that of the last 20 to 30 seconds.
    pub fn requests_per_second(&self) -> Option<f64> {
        let scraped = self.rates.map(|rates| rates.requests_per_second);
        scraped.or(self.cost.map(|cost| cost.recent.requests_per_second))
    }
}

pub struct Frames<'a> {
    target: Target<'a>,
    sampler: Sampler,
    interval: Duration,
    tenants: Tenants,
    names: TenantNames,
    /// The time at which `tenants` was listed. `None` before the first frame.
    listed: Option<Instant>,
}

impl<'a> Frames<'a> {
    pub fn new(target: Target<'a>, interval: Duration) -> Self {
        Frames {
            sampler: target.sampler(),
            target,
            interval,
            tenants: Tenants::default(),
            names: TenantNames::default(),
            listed: None,
        }
    }

    /// Returns the first frame at once and without rates, and each later one after the interval.
    pub async fn next(&mut self) -> Result<Frame> {
        if self.listed.is_some() {
            tokio::time::sleep(self.interval).await;
        }
        let target = &mut self.target;
        let listed = self.listed;
        let list = async {
            match listed {
                Some(time) if time.elapsed() < USAGE_INTERVAL => return None,
                Some(_) => refresh(target).await,
                None => {}
            }
            let tenants = target.tenants().await;
            let names = target.tenant_names(&tenants).await;
            Some((tenants, names))
        };
        let (sample, tenants) = tokio::join!(Box::pin(self.sampler.sample()), Box::pin(list));
        if let Some((tenants, names)) = tenants {
            self.tenants = tenants;
            self.names = names;
            self.listed = Some(Instant::now());
        }
        let sample = sample?;
        let incomplete = self
            .tenants
            .incomplete
            .as_ref()
            .map(|reason| format!("the usage of tenants is incomplete: {reason}"));

        let costs = Costs::of(&sample.activity, &self.names);
        let mut tenants = join(&self.tenants.items, Some(&sample), costs.as_ref());
        tenants.retain(|tenant| self.target.includes(&tenant.name));

        Ok(Frame {
            diagnoses: diagnose(&sample.activity, &self.names),
            cost_seconds: costs.map(|costs| costs.span.as_secs()),
            cost_hint: costs::hint(&sample),
            namespace: self.target.summary.namespace.clone(),
            name: self.target.summary.name.clone(),
            time: sample.time,
            complete: sample.complete,
            total: sample.total,
            tenant_metrics: sample.tenant_metrics,
            tenants,
            members: sample.members,
            warnings: sample.warnings.into_iter().chain(incomplete).collect(),
        })
    }
}

/// Updates the primaries and the count of tenants. The sampler reports an error of the same request.
async fn refresh(target: &mut Target<'_>) {
    match &mut target.access {
        Access::Admin(admin, reports) => {
            if let Ok(current) = admin.reports().await {
                *reports = current;
            }
        }
        &mut Access::Kubernetes(kubernetes) => {
            if let Ok(current) = kubernetes.get(target.namespace(), &target.summary.name).await {
                target.summary = ClusterSummary::of_guarded(&current);
            }
        }
    }
}

/// Returns the costliest tenants first, then the busiest, and then the largest.
pub fn join(tenants: &[TenantSummary], sample: Option<&Sample>, costs: Option<&Costs>) -> Vec<TenantLoad> {
    // A Tenant that was never placed may have the name of one that was.
    let placed = tenants
        .iter()
        .filter(|tenant| tenant.shard.is_some() || tenant.storage_bytes.is_some());
    let mut loads: Vec<_> = placed.map(|tenant| listed(tenant.clone(), sample)).collect();

    // The members also report tenants that the caller may not list.
    let mut unlisted = BTreeSet::new();
    unlisted.extend(sample.iter().flat_map(|sample| sample.tenants.keys()));
    unlisted.extend(costs.iter().flat_map(|costs| costs.tenants.keys()));
    for load in &loads {
        unlisted.remove(&load.name);
    }
    loads.extend(unlisted.into_iter().map(|name| TenantLoad {
        name: name.clone(),
        ..TenantLoad::default()
    }));

    // A tenant without a series is idle only if every request was counted under a name.
    let requests = |rates: Option<&Rates>| rates.map_or(0.0, |rates| rates.requests_per_second);
    let is_exact = sample.is_some_and(|sample| {
        sample.complete && sample.tenant_metrics == TenantMetrics::On && requests(sample.tenants.get(OTHER_TENANTS)) == 0.0
    });
    for load in &mut loads {
        let scraped = sample.and_then(|sample| sample.tenants.get(&load.name).copied());
        load.rates = scraped.or(is_exact.then(Rates::default));
        load.cost = costs.map(|costs| costs.tenants.get(&load.name).copied().unwrap_or_default());
    }

    let rank = |load: &TenantLoad| load.cost.map_or(0.0, |cost| cost.rank());
    loads.retain(|load| load.name != OTHER_TENANTS || requests(load.rates.as_ref()) > 0.0 || rank(load) > 0.0);
    loads.sort_by(|a, b| {
        let by_cost = rank(b).total_cmp(&rank(a));
        let by_requests = requests(b.rates.as_ref()).total_cmp(&requests(a.rates.as_ref()));
        by_cost.then(by_requests).then(b.storage_bytes.cmp(&a.storage_bytes))
    });
    loads
}

fn listed(mut tenant: TenantSummary, sample: Option<&Sample>) -> TenantLoad {
    if let Some(sample) = sample {
        quotas::set_exact_usage(&mut tenant, &sample.activity);
    }
    TenantLoad {
        name: tenant.name,
        namespace: tenant.namespace,
        shard: tenant.shard,
        rates: None,
        cost: None,
        storage_bytes: tenant.storage_bytes,
        storage_quota_bytes: tenant.storage_quota_bytes,
        keys: tenant.keys,
        key_quota: tenant.key_quota,
        usage_exact: tenant.usage_exact,
    }
}
