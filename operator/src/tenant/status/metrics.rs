//! Exports each tenant's usage and limits as metrics.
//!
//! Each existing Tenant has up to ten series. A scrape reads only caches, and sends no request to the API server or to a member.

use std::{
    fmt,
    sync::{Arc, Weak},
};

use kvfleet_crds::{
    Tenant,
    conditions::{ConditionType, Reason, find, is_true},
    tenant::Eviction,
};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use super::{
    pressure,
    stats::{StatsCache, TenantStats},
};
use crate::{runtime::caches::tenants::cluster_of, tenant::shared::SharedState};

/// Name, help and value.
type Gauge = (&'static str, &'static str, fn(&TenantStats) -> u64);

const GAUGES: [Gauge; 5] = [
    ("kvfleet_tenant_used_bytes", "Storage in use.", |stats| stats.used_bytes),
    ("kvfleet_tenant_used_keys", "Keys in use.", |stats| stats.used_keys),
    ("kvfleet_tenant_quota_bytes", "The storage quota.", |stats| stats.quota_bytes),
    ("kvfleet_tenant_quota_keys", "The key quota.", |stats| stats.quota_keys),
    ("kvfleet_tenant_limit_requests_per_second", "The rate limit.", |stats| {
        stats.requests_per_second
    }),
];

/// Name and help of a series that is 1 for the Tenants that match, and absent for the others.
type Flag = (&'static str, &'static str, fn(&Tenant) -> bool);

const FLAGS: [Flag; 4] = [
    (
        "kvfleet_tenant_cluster_on_hold",
        "1 while the Tenant's KvCluster is hibernated, paused or a standby, otherwise absent.",
        is_on_hold,
    ),
    (
        "kvfleet_tenant_evicts",
        "1 if spec.eviction is LeastRecentlyUsed, otherwise absent.",
        |tenant| tenant.spec.eviction == Eviction::LeastRecentlyUsed,
    ),
    (
        "kvfleet_tenant_quota_pressure",
        "1 while the Tenant has the condition QuotaPressure, otherwise absent.",
        |tenant| pressure_reason(tenant).is_some(),
    ),
    (
        "kvfleet_tenant_quota_reached",
        "1 while the condition QuotaPressure has the reason QuotaReached, otherwise absent.",
        |tenant| pressure_reason(tenant) == Some(Reason::QUOTA_REACHED.as_str()),
    ),
];

fn pressure_reason(tenant: &Tenant) -> Option<&str> {
    Some(&pressure::reported(tenant.status.as_ref()?)?.reason)
}

fn is_on_hold(tenant: &Tenant) -> bool {
    let ready = tenant
        .status
        .as_ref()
        .and_then(|status| find(&status.conditions, ConditionType::READY));
    let reasons = [Reason::CLUSTER_HIBERNATED, Reason::CLUSTER_PAUSED, Reason::STANDBY].map(Reason::as_str);
    ready.is_some_and(|ready| reasons.contains(&ready.reason.as_str()))
}

/// Holds a weak reference, because the shared state owns the registry.
#[derive(Debug)]
pub struct TenantMetrics(pub Weak<SharedState>);

impl Collector for TenantMetrics {
    fn encode(&self, encoder: DescriptorEncoder) -> fmt::Result {
        let Some(shared) = self.0.upgrade() else { return Ok(()) };
        let scopes = shared.context.caches.tenant_caches();
        encode(scopes.iter().flat_map(|tenants| tenants.store.state()), &shared.stats, encoder)
    }
}

/// The values of one Tenant's series. The parsed Tenants of a large fleet would not fit into memory together.
struct TenantSeries {
    labels: [Box<str>; 3],
    flags: [bool; FLAGS.len()],
    stats: Option<TenantStats>,
}

impl TenantSeries {
    fn labels(&self) -> [(&'static str, &str); 3] {
        let [namespace, name, cluster] = &self.labels;
        [("namespace", namespace), ("name", name), ("cluster", cluster)]
    }
}

fn encode(tenants: impl Iterator<Item = Arc<Tenant>>, cache: &StatsCache, mut encoder: DescriptorEncoder) -> fmt::Result {
    let mut all = Vec::new();
    let help = "1 while the Tenant is Ready for its current generation.";
    let mut family = encoder.encode_descriptor("kvfleet_tenant_ready", help, None, MetricType::Gauge)?;
    for tenant in tenants {
        let series = TenantSeries {
            labels: label_values(&tenant).map(Box::from),
            flags: FLAGS.map(|(_, _, matches)| matches(&tenant)),
            stats: cache.get(&cluster_of(&tenant), tenant.metadata.uid.as_deref()),
        };
        let status = tenant.status.as_ref();
        let is_ready = status.is_some_and(|status| is_true(&status.conditions, ConditionType::READY, tenant.metadata.generation));
        family.encode_family(&series.labels())?.encode_gauge(&i64::from(is_ready))?;
        all.push(series);
    }
    for (index, (name, help, _)) in FLAGS.into_iter().enumerate() {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for series in all.iter().filter(|series| series.flags.get(index) == Some(&true)) {
            family.encode_family(&series.labels())?.encode_gauge(&1_i64)?;
        }
    }
    for (name, help, value) in GAUGES {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for series in &all {
            let Some(stats) = &series.stats else { continue };
            family
                .encode_family(&series.labels())?
                .encode_gauge(&i64::try_from(value(stats)).unwrap_or(i64::MAX))?;
        }
    }
    Ok(())
}

fn label_values(tenant: &Tenant) -> [&str; 3] {
    // `clusterRef.name` is free text, and one invalid label value must not break the whole scrape.
    let cluster = tenant.spec.cluster_ref.name.as_str();
    let is_name = cluster.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    [
        tenant.metadata.namespace.as_deref().unwrap_or_default(),
        tenant.metadata.name.as_deref().unwrap_or_default(),
        if is_name { cluster } else { "" },
    ]
}

#[cfg(test)]
mod tests {
    use prometheus_client::{encoding::text, registry::Registry};

    use super::*;
    use crate::tenant::fixtures::{stored_tenant, tenant};

    #[derive(Debug)]
    struct TwoTenants;

    impl Collector for TwoTenants {
        fn encode(&self, encoder: DescriptorEncoder) -> fmt::Result {
            let mut acme = tenant("name: acme, uid: u1", "");
            let near = "conditions: [{type: QuotaPressure, status: 'True', reason: NearQuota, message: m, \
                        lastTransitionTime: '2026-01-01T00:00:00Z'}]";
            acme.status = serde_yaml::from_str(near).unwrap();
            let mut odd = tenant("name: odd, uid: u2", "eviction: LeastRecentlyUsed");
            let hibernated = "conditions: [{type: Ready, status: 'False', reason: ClusterHibernated, message: m, \
                              lastTransitionTime: '2026-01-01T00:00:00Z'}]";
            odd.status = serde_yaml::from_str(hibernated).unwrap();
            odd.spec.cluster_ref.name = "a\"} 1\n".to_owned();
            let cache = StatsCache::default();
            let mut stored = stored_tenant();
            stored.usage.storage = 12;
            stored.usage.keys = 3;
            cache.replace(&cluster_of(&acme), [("u1".to_owned(), TenantStats::of(&stored))].into());
            encode([acme, odd].into_iter().map(Arc::new), &cache, encoder)
        }
    }

    #[test]
    fn only_resynced_tenants_have_usage_metrics() {
        let mut registry = Registry::default();
        let mut scraped = String::new();
        registry.register_collector(Box::new(TwoTenants));
        text::encode(&mut scraped, &registry).unwrap();
        let scraped = scraped.replace(r#"{namespace="apps",name="acme",cluster="prod"}"#, "");
        let lines: Vec<_> = scraped.lines().filter_map(|line| line.strip_prefix("kvfleet_tenant_")).collect();
        let expected = [
            "ready 0",
            r#"ready{namespace="apps",name="odd",cluster=""} 0"#,
            r#"cluster_on_hold{namespace="apps",name="odd",cluster=""} 1"#,
            r#"evicts{namespace="apps",name="odd",cluster=""} 1"#,
            "quota_pressure 1",
            "used_bytes 12",
            "used_keys 3",
            "quota_bytes 1073741824",
            "quota_keys 1000000",
            "limit_requests_per_second 1000000",
        ];
        assert_eq!(lines, expected);
    }
}
