//! The metrics of one controller and its work queue, under the names of controller-runtime and client-go.

use std::time::Duration;

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

const BUCKET_SECONDS: [f64; 13] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 60.0];

type Labels = Vec<(&'static str, String)>;
type Histograms = Family<Labels, Histogram, fn() -> Histogram>;

/// The metric families shared by all controllers.
pub struct ControllerFamilies {
    results: Family<Labels, Counter>,
    errors: Family<Labels, Counter>,
    time: Histograms,
    workers: Family<Labels, Gauge>,
    max_workers: Family<Labels, Gauge>,
    depth: Family<Labels, Gauge>,
    adds: Family<Labels, Counter>,
    retries: Family<Labels, Counter>,
    queue_time: Histograms,
    work_time: Histograms,
}

pub struct ControllerMetrics {
    pub succeeded: Counter,
    pub requeued: Counter,
    pub workers: Gauge,
    pub depth: Gauge,
    pub adds: Counter,
    pub queue_time: Histogram,
    failed: [Counter; 3],
    work_time: [Histogram; 2],
}

impl ControllerFamilies {
    pub fn register(registry: &mut Registry) -> Self {
        let histograms = || Histograms::new_with_constructor(|| Histogram::new(BUCKET_SECONDS));
        let all = ControllerFamilies {
            results: Family::default(),
            errors: Family::default(),
            time: histograms(),
            workers: Family::default(),
            max_workers: Family::default(),
            depth: Family::default(),
            adds: Family::default(),
            retries: Family::default(),
            queue_time: histograms(),
            work_time: histograms(),
        };
        let runtime = registry.sub_registry_with_prefix("controller_runtime");
        runtime.register(
            "reconcile",
            "Reconciliations, including polls. The result is success, requeue_after or error",
            all.results.clone(),
        );
        runtime.register("reconcile_errors", "Reconciliations that failed", all.errors.clone());
        runtime.register("reconcile_time_seconds", "Duration of a reconciliation", all.time.clone());
        runtime.register("active_workers", "Reconciliations in progress", all.workers.clone());
        runtime.register("max_concurrent_reconciles", "Limit of active workers", all.max_workers.clone());
        let queue = registry.sub_registry_with_prefix("workqueue");
        queue.register("depth", "Objects waiting for a worker", all.depth.clone());
        queue.register("adds", "Objects that were queued", all.adds.clone());
        queue.register("retries", "Objects that were queued again after a failure", all.retries.clone());
        queue.register("queue_duration_seconds", "Time spent in the queue", all.queue_time.clone());
        queue.register("work_duration_seconds", "Time spent processing an object", all.work_time.clone());
        all
    }

    /// Creates every series at zero, so that the first error shows as an increase.
    pub fn for_kind(&self, kind: &str, workers: u16) -> ControllerMetrics {
        let name = kind.to_lowercase();
        let labels = vec![("controller", name.clone())];
        let with = |label, value: &str| vec![("controller", name.clone()), (label, value.to_owned())];
        let queue = with("name", &name);
        let result = |result| self.results.get_or_create_owned(&with("result", result));
        self.max_workers.get_or_create(&labels).set(i64::from(workers));
        ControllerMetrics {
            succeeded: result("success"),
            requeued: result("requeue_after"),
            workers: self.workers.get_or_create_owned(&labels),
            depth: self.depth.get_or_create_owned(&queue),
            adds: self.adds.get_or_create_owned(&queue),
            queue_time: self.queue_time.get_or_create_owned(&queue),
            failed: [
                result("error"),
                self.errors.get_or_create_owned(&labels),
                self.retries.get_or_create_owned(&queue),
            ],
            work_time: [self.time.get_or_create_owned(&labels), self.work_time.get_or_create_owned(&queue)],
        }
    }
}

impl ControllerMetrics {
    pub fn count_failure(&self) {
        for counter in &self.failed {
            counter.inc();
        }
    }

    pub fn observe_duration(&self, elapsed: Duration) {
        for histogram in &self.work_time {
            histogram.observe(elapsed.as_secs_f64());
        }
    }
}

/// Resets the gauges, because a standby has no queue.
impl Drop for ControllerMetrics {
    fn drop(&mut self) {
        self.workers.set(0);
        self.depth.set(0);
    }
}
