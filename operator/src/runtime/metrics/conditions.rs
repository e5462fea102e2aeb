//! Exports the conditions of each KvCluster. They are read from the cache on each scrape, so a deleted cluster leaves no series behind.

use std::fmt;

use kube::runtime::reflector::Store;
use kvfleet_crds::KvCluster;
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use crate::runtime::key::key;

#[derive(Debug)]
pub struct ConditionsCollector(pub Vec<Store<KvCluster>>);

impl Collector for ConditionsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "1 for each condition of a KvCluster, with its present status and reason.";
        let mut family = encoder.encode_descriptor("kvfleet_cluster_condition", help, None, MetricType::Gauge)?;
        for cluster in self.0.iter().flat_map(Store::state) {
            let (namespace, name) = key(&*cluster);
            for condition in cluster.status.iter().flat_map(|status| &status.conditions) {
                let labels = [
                    ("namespace", namespace.as_str()),
                    ("name", &name),
                    ("type", &condition.type_),
                    ("status", &condition.status),
                    ("reason", &condition.reason),
                ];
                // A manually edited status must not corrupt the whole scrape.
                if !labels.iter().any(|(_, value)| value.contains(['"', '\\', '\n'])) {
                    family.encode_family(&labels)?.encode_gauge(&1_i64)?;
                }
            }
        }
        Ok(())
    }
}
