//! Exports the entries of each KvCluster's `status.retainedTenants` as metrics.

use std::fmt;

use kvfleet_crds::{KvCluster, cluster::RetainedTenant};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use crate::runtime::{caches::store::Store, key::key};

/// Name, help and value.
type Gauge = (&'static str, &'static str, fn(&RetainedTenant) -> i64);

const GAUGES: [Gauge; 2] = [
    (
        "kvfleet_retained_tenant_bytes",
        "Storage of a tenant that has no Tenant.",
        |entry| i64::try_from(entry.storage.bytes().unwrap_or(0)).unwrap_or(i64::MAX),
    ),
    (
        "kvfleet_retained_tenant_since_timestamp_seconds",
        "Time at which the operator first listed the tenant as retained.",
        |entry| entry.since.0.as_second(),
    ),
];

#[derive(Debug)]
pub struct RetainedMetrics(pub Vec<Store<KvCluster>>);

impl Collector for RetainedMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let mut entries = Vec::new();
        for cluster in self.0.iter().flat_map(Store::state) {
            let retained = cluster.status.iter().flat_map(|status| &status.retained_tenants);
            entries.extend(retained.map(|entry| (key(&*cluster), entry.clone())));
        }

        for (name, help, value) in GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for ((namespace, cluster), entry) in &entries {
                let shard = entry.shard.to_string();
                let labels = [
                    ("namespace", namespace.as_str()),
                    ("cluster", cluster),
                    ("shard", &shard),
                    ("tenant", &entry.name),
                    ("owner", &entry.owner),
                ];
                // The owner of a restored tenant is text from a backup, and must not corrupt the whole scrape.
                if !labels.iter().any(|(_, value)| value.contains(['"', '\\', '\n'])) {
                    family.encode_family(&labels)?.encode_gauge(&value(entry))?;
                }
            }
        }
        Ok(())
    }
}
