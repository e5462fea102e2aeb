//! Joins the members' metrics with the tenants' usage.

use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use serde::Serialize;

use crate::{
    error::Result,
    fleet::{
        related::{TenantSummary, Tenants},
        summary::ClusterSummary,
        target::{Access, Target},
    },
    metrics::{MemberSample, OTHER_TENANTS, Rates, Sample, Sampler, TenantMetrics},
};

/// Listing the tenants costs far more than a scrape.
const USAGE_INTERVAL: Duration = Duration::from_secs(15);

/// One output of `top`. The fields are those of [`Sample`].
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
    /// The busiest first, and then the largest.
    pub tenants: Vec<TenantLoad>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantLoad {
    pub name: String,
    pub namespace: Option<String>,
    pub shard: Option<u32>,
    pub rates: Option<Rates>,
    pub storage_bytes: Option<u64>,
    pub storage_quota_bytes: Option<u64>,
    pub keys: Option<u64>,
    pub key_quota: Option<u64>,
}

pub struct Frames<'a> {
    target: Target<'a>,
    sampler: Sampler,
    interval: Duration,
    tenants: Tenants,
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
            Some(target.tenants().await)
        };
        let (sample, tenants) = tokio::join!(Box::pin(self.sampler.sample()), Box::pin(list));
        if let Some(tenants) = tenants {
            self.tenants = tenants;
            self.listed = Some(Instant::now());
        }
        let sample = sample?;
        let incomplete = self
            .tenants
            .incomplete
            .as_ref()
            .map(|reason| format!("the usage of tenants is incomplete: {reason}"));
        let mut tenants = join(&self.tenants.items, Some(&sample));
        tenants.retain(|tenant| self.target.includes(&tenant.name));
        Ok(Frame {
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

/// Returns the busiest tenants first, and then the largest.
pub fn join(tenants: &[TenantSummary], sample: Option<&Sample>) -> Vec<TenantLoad> {
    let requests = |rates: Option<&Rates>| rates.map_or(0.0, |rates| rates.requests_per_second);
    // A tenant without a series is idle only if every request was counted under a name.
    let is_exact = sample.is_some_and(|sample| {
        sample.complete && sample.tenant_metrics == TenantMetrics::On && requests(sample.tenants.get(OTHER_TENANTS)) == 0.0
    });
    let mut unclaimed = sample.map(|sample| sample.tenants.clone()).unwrap_or_default();
    // A Tenant that was never placed may have the name of one that was.
    let placed = tenants
        .iter()
        .filter(|tenant| tenant.shard.is_some() || tenant.storage_bytes.is_some());
    let listed = |tenant: &TenantSummary| TenantLoad {
        name: tenant.name.clone(),
        namespace: tenant.namespace.clone(),
        shard: tenant.shard,
        rates: unclaimed.remove(&tenant.name).or(is_exact.then(Rates::default)),
        storage_bytes: tenant.storage_bytes,
        storage_quota_bytes: tenant.storage_quota_bytes,
        keys: tenant.keys,
        key_quota: tenant.key_quota,
    };
    let mut loads: Vec<_> = placed.map(listed).collect();
    loads.extend(unclaimed.into_iter().map(|(name, rates)| TenantLoad {
        name,
        rates: Some(rates),
        ..TenantLoad::default()
    }));
    loads.retain(|load| load.name != OTHER_TENANTS || requests(load.rates.as_ref()) > 0.0);
    loads.sort_by(|a, b| {
        let by_requests = requests(b.rates.as_ref()).total_cmp(&requests(a.rates.as_ref()));
        by_requests.then(b.storage_bytes.cmp(&a.storage_bytes))
    });
    loads
}
