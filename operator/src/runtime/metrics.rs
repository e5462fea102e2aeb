//! The operator's Prometheus metrics. They use controller-runtime's names where those exist, so that existing dashboards work.

pub mod controller;
mod scrape;

use std::{fmt, sync::Arc};

use hyper::{Method, StatusCode};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kvfleet_process_metrics::ProcessMetrics;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, prometheus_text},
    metrics::{MetricType, counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

use self::{
    controller::{ControllerFamilies, ControllerMetrics},
    scrape::Scrape,
};
use super::{
    caches::{
        store::{Storable, Store},
        typed::TypedCache,
    },
    key::key,
    locked::Locked,
    watchdog::WatchdogReport,
};

type Labels = Vec<(&'static str, String)>;

/// A handle to the registries, shared by all clones.
#[derive(Clone)]
pub struct Metrics(Arc<Shared>);

struct Shared {
    /// Metrics that last as long as the process.
    registry: Registry,
    /// Collectors that exist only while this replica is active.
    term: Locked<Registry>,
    requests: Family<Labels, Counter>,
    controllers: ControllerFamilies,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let requests = Family::default();
        registry.register(
            "rest_client_requests",
            "Requests to the API server. The code is the HTTP status, or <error> if there was no response",
            requests.clone(),
        );
        registry.register_collector(Box::new(ProcessMetrics));
        Metrics(Arc::new(Shared {
            controllers: ControllerFamilies::register(&mut registry),
            registry,
            term: Locked::default(),
            requests,
        }))
    }
}

impl Metrics {
    /// Registers a collector that is read on each scrape until the Lease is lost.
    pub fn add_collector(&self, collector: Box<dyn Collector>) {
        self.0.term.lock().register_collector(collector);
    }

    /// Drops the collectors, and with them the caches that they read.
    pub fn stand_by(&self) {
        *self.0.term.lock() = Registry::default();
    }

    pub fn controller(&self, kind: &str, workers: u16) -> ControllerMetrics {
        self.0.controllers.for_kind(kind, workers)
    }

    /// `status` is `None` if there was no response.
    pub fn count_request(&self, method: &Method, status: Option<StatusCode>) {
        let code = status.as_ref().map_or("<error>", StatusCode::as_str);
        let labels = vec![("code", code.to_owned()), ("method", method.to_string())];
        self.0.requests.get_or_create(&labels).inc();
    }

    pub fn scrape(&self, report: &WatchdogReport, lease: &str) -> Scrape {
        let mut text = Scrape::default();
        for registry in [&report_registry(report, lease), &self.0.registry, &self.0.term.lock()] {
            // Writing into a `Scrape` does not fail.
            let _ = prometheus_text::encode(&mut text, registry);
        }
        text
    }
}

fn report_registry(report: &WatchdogReport, lease: &str) -> Registry {
    let [leader, objects, late, max_late]: [Family<Labels, Gauge>; 4] = Default::default();
    leader
        .get_or_create(&vec![("name", lease.to_owned())])
        .set(i64::from(report.active));
    for kind in &report.kinds {
        let labels = vec![("kind", kind.kind.to_owned())];
        for (family, value) in [
            (&objects, kind.objects as u64),
            (&late, kind.late as u64),
            (&max_late, kind.max_late_seconds),
        ] {
            family.get_or_create(&labels).set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }
    let mut registry = Registry::default();
    registry.register(
        "leader_election_master_status",
        "1 on the active replica, which holds the Lease. Alert when the sum is 0",
        leader,
    );
    let operator = registry.sub_registry_with_prefix("kvfleet_operator");
    operator.register("objects", "Objects in the cache", objects);
    operator.register(
        "objects_late",
        "Objects that were not reconciled in time. Alert above 0, because their status may be stale",
        late,
    );
    operator.register("latest_seconds", "Delay of the most overdue object, 0 if none is late", max_late);
    registry
}

/// Exports the conditions of each object of a kind. They are read from the cache on each scrape, so a deleted object leaves no series.
#[derive(Debug)]
pub struct ConditionsCollector<K> {
    metric: &'static str,
    stores: Vec<Store<K>>,
    conditions: fn(&K) -> Option<&[Condition]>,
}

impl<K> ConditionsCollector<K> {
    pub fn new(metric: &'static str, caches: Vec<TypedCache<K>>, conditions: fn(&K) -> Option<&[Condition]>) -> Box<Self> {
        let stores = caches.into_iter().map(|cache| cache.store).collect();
        Box::new(ConditionsCollector {
            metric,
            stores,
            conditions,
        })
    }
}

impl<K: Storable> Collector for ConditionsCollector<K> {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = format!("1 for each condition of a {}, with its current status and reason.", K::kind(&()));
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

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::runtime::watchdog::KindReport;

    #[tokio::test]
    async fn scrape_has_the_metrics_that_dashboards_use() {
        let metrics = Metrics::default();
        metrics.controller("KvCluster", 8).count_failure();
        metrics.count_request(&Method::GET, Some(StatusCode::OK));
        let report = WatchdogReport {
            active: true,
            kinds: vec![KindReport {
                kind: "Tenant",
                objects: 9,
                late: 2,
                max_late_seconds: 70,
                list_overdue: false,
            }],
            late_objects: Vec::new(),
        };
        let body = metrics.scrape(&report, "kvfleet").collect().await.unwrap().to_bytes();
        let text = String::from_utf8_lossy(&body);
        for line in [
            r#"leader_election_master_status{name="kvfleet"} 1"#,
            r#"controller_runtime_reconcile_total{controller="kvcluster",result="error"} 1"#,
            r#"workqueue_retries_total{controller="kvcluster",name="kvcluster"} 1"#,
            r#"rest_client_requests_total{code="200",method="GET"} 1"#,
            r#"kvfleet_operator_objects_late{kind="Tenant"} 2"#,
            "process_cpu_seconds_total ",
            "process_resident_memory_bytes ",
        ] {
            assert!(text.lines().any(|found| found.starts_with(line)), "{line} is missing in:\n{text}");
        }
    }
}
