//! Exports the state of each standby. Lags are computed on each scrape, so they keep growing while the Job is silent.

use std::{collections::HashMap, fmt, sync::Arc};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::ResourceExt;
use kvfleet_api::backup::RestoreReport;
use kvfleet_crds::{
    KvRestore,
    conditions::{ConditionType, is_true},
    restore::StandbyTenantStatus,
};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use super::standby::followed_tenants;
use crate::runtime::{caches::store::Store, context::Context, key::key, locked::Locked};

/// All tenants of the last report, by the uid of the KvRestore. Status has only the first ones.
type ReportedTenants = HashMap<Option<String>, Vec<StandbyTenantStatus>>;

/// Name, help and value.
type Gauge = (
    &'static str,
    &'static str,
    fn(&KvRestore, &[StandbyTenantStatus], Timestamp) -> Option<f64>,
);

const GAUGES: [Gauge; 3] = [
    (
        "kvfleet_standby_current",
        "1 while the condition Current is true and the last report is at most a minute old.",
        |restore, _, now| Some(f64::from(is_current(restore, now))),
    ),
    (
        "kvfleet_standby_lag_seconds",
        "The age of the recovery point of the tenant that is furthest behind. Infinite until every tenant is loaded. \
         It keeps growing while the Job does not respond.",
        |restore, _, now| match restore.status.as_ref().and_then(|status| status.oldest_point.as_ref()) {
            // The primary has no tenants.
            None if is_current(restore, now) => Some(0.0),
            point => Some(lag(point, now)),
        },
    ),
    (
        "kvfleet_standby_verified_timestamp_seconds",
        "The oldest time at which a tenant's records last matched the backup.",
        |_, tenants, _| {
            Some(
                tenants
                    .iter()
                    .filter_map(|tenant| tenant.verified_at.as_ref())
                    .min()?
                    .0
                    .as_duration()
                    .as_secs_f64(),
            )
        },
    ),
];

#[derive(Clone, Debug)]
pub struct StandbyMetrics {
    stores: Vec<Store<KvRestore>>,
    reported: Arc<Locked<ReportedTenants>>,
    has_tenant_series: bool,
}

impl StandbyMetrics {
    pub fn new(context: &Context) -> Self {
        StandbyMetrics {
            stores: context.caches.restore_caches().into_iter().map(|cache| cache.store).collect(),
            reported: Arc::default(),
            has_tenant_series: context.config.tenant_metrics,
        }
    }

    /// Records a report. A new entry also drops those of deleted and promoted standbys.
    pub fn record(&self, restore: &KvRestore, progress: &RestoreReport) {
        let Some(tenants) = progress.standby.as_ref().and_then(followed_tenants) else {
            return;
        };
        if self.reported.lock().insert(restore.uid(), tenants).is_none() {
            let standbys = self.standbys();
            self.reported
                .lock()
                .retain(|uid, _| standbys.iter().any(|standby| standby.metadata.uid == *uid));
        }
    }

    fn standbys(&self) -> Vec<Arc<KvRestore>> {
        let restores = self.stores.iter().flat_map(Store::state);
        restores
            .filter(|restore| restore.spec.standby.is_some() && !restore.is_completed())
            .collect()
    }
}

impl Collector for StandbyMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let standbys = self.standbys();
        let now = Timestamp::now();
        if standbys.is_empty() {
            return Ok(());
        }
        let reported = self.reported.lock();
        for (metric, help, value) in GAUGES {
            let mut family = encoder.encode_descriptor(metric, help, None, MetricType::Gauge)?;
            for restore in &standbys {
                let Some(value) = value(restore, tenants(&reported, restore), now) else {
                    continue;
                };
                let (namespace, name) = key(&**restore);
                family
                    .encode_family(&[("namespace", namespace), ("name", name)])?
                    .encode_gauge(&value)?;
            }
        }
        let help = "The age of a tenant's recovery point. Infinite until the tenant is loaded. Absent with --tenant-metrics=false.";
        let mut family = encoder.encode_descriptor("kvfleet_standby_tenant_lag_seconds", help, None, MetricType::Gauge)?;
        if !self.has_tenant_series {
            return Ok(());
        }
        for restore in &standbys {
            let (namespace, name) = key(&**restore);
            // A manually edited status must not corrupt the whole scrape.
            for tenant in tenants(&reported, restore)
                .iter()
                .filter(|tenant| !tenant.name.contains(['"', '\\', '\n']))
            {
                let labels = [("namespace", namespace.as_str()), ("name", &name), ("tenant", &tenant.name)];
                family.encode_family(&labels)?.encode_gauge(&lag(tenant.point.as_ref(), now))?;
            }
        }
        Ok(())
    }
}

/// Falls back to the status, which outlives the operator.
fn tenants<'a>(reported: &'a ReportedTenants, restore: &'a KvRestore) -> &'a [StandbyTenantStatus] {
    match restore.status.as_ref().and_then(|status| status.standby.as_ref()) {
        Some(stored) if !stored.tenants.is_empty() => reported.get(&restore.metadata.uid).unwrap_or(&stored.tenants),
        _ => &[],
    }
}

pub fn is_current(restore: &KvRestore, now: Timestamp) -> bool {
    restore.status.as_ref().is_some_and(|status| {
        let is_fresh = status.standby.as_ref().is_some_and(|standby| !standby.is_stale(now));
        is_fresh && is_true(&status.conditions, ConditionType::CURRENT, restore.metadata.generation)
    })
}

fn lag(point: Option<&Time>, now: Timestamp) -> f64 {
    point.map_or(f64::INFINITY, |point| now.duration_since(point.0).as_secs_f64().max(0.0))
}
