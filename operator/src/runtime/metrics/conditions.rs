//! Exports the conditions of each object of a kind. They are read from the cache on each scrape, so a deleted object leaves no series.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Resource, runtime::reflector::Store};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use crate::runtime::{caches::typed::TypedCache, key::key};

#[derive(Debug)]
pub struct ConditionsCollector<K: Resource<DynamicType = ()> + 'static> {
    metric: &'static str,
    stores: Vec<Store<K>>,
    conditions: fn(&K) -> Option<&[Condition]>,
}

impl<K: Resource<DynamicType = ()> + Clone> ConditionsCollector<K> {
    pub fn new(metric: &'static str, caches: Vec<TypedCache<K>>, conditions: fn(&K) -> Option<&[Condition]>) -> Box<Self> {
        let stores = caches.into_iter().map(|cache| cache.store).collect();
        Box::new(ConditionsCollector {
            metric,
            stores,
            conditions,
        })
    }
}

impl<K: Resource<DynamicType = ()> + Clone + fmt::Debug + Send + Sync> Collector for ConditionsCollector<K> {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = format!("1 for each condition of a {}, with its present status and reason.", K::kind(&()));
        let mut family = encoder.encode_descriptor(self.metric, &help, None, MetricType::Gauge)?;
        for object in self.stores.iter().flat_map(Store::state) {
            let (namespace, name) = key(&*object);
            for condition in (self.conditions)(&object).unwrap_or_default() {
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
