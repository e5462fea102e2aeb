//! Exports the metrics of `/metrics` under the same names, through observable instruments of the OpenTelemetry SDK.

use std::{
    collections::HashSet,
    sync::{Arc, Weak},
    time::Duration,
};

use arc_swap::ArcSwap;
use kvfleet_process_metrics::{ProcessMetrics, ProcessSample, SampleValue};
use opentelemetry::{
    KeyValue,
    metrics::{AsyncInstrument, Meter, MeterProvider},
};
use opentelemetry_otlp::MetricExporter;
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    metrics::{
        InstrumentKind, ManualReader, Pipeline, SdkMeterProvider, Temporality, data::ResourceMetrics, exporter::PushMetricExporter,
        reader::MetricReader,
    },
};
use tokio::time::MissedTickBehavior;

use crate::telemetry::metrics::{MetricSample, MetricSources};

const EXPORT_INTERVAL: Duration = Duration::from_secs(15);

/// The values of one collection, which the callbacks of all instruments share.
#[derive(Default)]
struct Snapshot {
    member_metrics: Vec<MetricSample>,
    process: Vec<ProcessSample>,
}

pub(super) struct Instruments {
    /// Dropping it stops the collection.
    _provider: SdkMeterProvider,
    meter: Meter,
    reader: SharedReader,
    sources: MetricSources,
    snapshot: Arc<ArcSwap<Snapshot>>,
    registered: HashSet<&'static str>,
}

impl Instruments {
    pub(super) fn new(resource: Resource, scope: &'static str, sources: MetricSources) -> Self {
        let reader = SharedReader::default();
        let provider = SdkMeterProvider::builder()
            .with_resource(resource)
            .with_reader(reader.clone())
            .build();
        let meter = provider.meter(scope);
        meter
            .u64_observable_gauge("kvfleet_build")
            .with_description("The version of kvnode")
            .with_callback(|observer| observer.observe(1, &[KeyValue::new("version", env!("CARGO_PKG_VERSION"))]))
            .build();
        Instruments {
            _provider: provider,
            meter,
            reader,
            sources,
            snapshot: Arc::default(),
            registered: HashSet::new(),
        }
    }

    pub(super) fn meter(&self) -> &Meter {
        &self.meter
    }

    pub(super) async fn export(mut self, exporter: MetricExporter) {
        let mut ticks = tokio::time::interval(EXPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let metrics = self.collect();
            // The transport logs a failure, and the next export repeats the cumulative values.
            let _ = exporter.export(&metrics).await;
        }
    }

    /// Registers instruments as their metrics appear: a member has most of them only once it has opened its data directory.
    fn collect(&mut self) -> ResourceMetrics {
        let snapshot = Snapshot {
            member_metrics: self.sources.read(),
            process: ProcessMetrics::samples(),
        };
        for metric in &snapshot.member_metrics {
            // `histograms` exports those.
            if metric.is_histogram() || !self.registered.insert(metric.name()) {
                continue;
            }
            if metric.seconds().is_some() {
                self.register_seconds(metric);
            } else {
                self.register_metric(metric);
            }
        }
        for sample in &snapshot.process {
            if self.registered.insert(sample.name) {
                self.register_process_sample(*sample);
            }
        }
        self.snapshot.store(Arc::new(snapshot));
        let mut metrics = ResourceMetrics::default();
        if let Err(error) = self.reader.collect(&mut metrics) {
            tracing::warn!(%error, "cannot collect the metrics for the OTLP collector");
        }
        metrics
    }

    fn register_metric(&self, metric: &MetricSample) {
        let name = metric.name();
        let snapshot = Arc::clone(&self.snapshot);
        let observe = move |observer: &dyn AsyncInstrument<u64>| {
            let snapshot = snapshot.load();
            let member_metrics = snapshot.member_metrics.iter().filter(|metric| metric.name() == name);
            for (label, value) in member_metrics.flat_map(MetricSample::series) {
                observer.observe(value, label.map(|(key, value)| KeyValue::new(key, value)).as_slice());
            }
        };
        let name = format!("kvfleet_{name}");
        let help = metric.help();
        if metric.is_counter() {
            let counter = self.meter.u64_observable_counter(name);
            counter.with_description(help).with_callback(observe).build();
        } else {
            let gauge = self.meter.u64_observable_gauge(name);
            gauge.with_description(help).with_callback(observe).build();
        }
    }

    fn register_seconds(&self, metric: &MetricSample) {
        let name = metric.name();
        let snapshot = Arc::clone(&self.snapshot);
        let observe = move |observer: &dyn AsyncInstrument<f64>| {
            let snapshot = snapshot.load();
            let current = snapshot.member_metrics.iter().find(|metric| metric.name() == name);
            if let Some(seconds) = current.and_then(MetricSample::seconds) {
                observer.observe(seconds, &[]);
            }
        };

        let name = format!("kvfleet_{name}");
        if metric.is_counter() {
            let counter = self.meter.f64_observable_counter(name);
            counter.with_description(metric.help()).with_callback(observe).build();
        } else {
            let gauge = self.meter.f64_observable_gauge(name);
            gauge.with_description(metric.help()).with_callback(observe).build();
        }
    }

    fn register_process_sample(&self, ProcessSample { name, help, value }: ProcessSample) {
        let snapshot = Arc::clone(&self.snapshot);
        let current = move || Some(snapshot.load().process.iter().find(|sample| sample.name == name)?.value);
        match value {
            SampleValue::Gauge(_) => {
                let observe = move |observer: &dyn AsyncInstrument<u64>| {
                    if let Some(SampleValue::Gauge(value)) = current() {
                        observer.observe(value, &[]);
                    }
                };
                let gauge = self.meter.u64_observable_gauge(name);
                gauge.with_description(help).with_callback(observe).build();
            }
            SampleValue::Counter(_) => {
                let observe = move |observer: &dyn AsyncInstrument<f64>| {
                    if let Some(SampleValue::Counter(value)) = current() {
                        observer.observe(value, &[]);
                    }
                };
                let counter = self.meter.f64_observable_counter(name);
                counter.with_description(help).with_callback(observe).build();
            }
        }
    }
}

/// A [`ManualReader`] that stays usable after the provider has taken ownership of it.
#[derive(Clone, Debug, Default)]
struct SharedReader(Arc<ManualReader>);

impl MetricReader for SharedReader {
    fn register_pipeline(&self, pipeline: Weak<Pipeline>) {
        self.0.register_pipeline(pipeline);
    }

    fn collect(&self, metrics: &mut ResourceMetrics) -> OTelSdkResult {
        self.0.collect(metrics)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.0.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.0.shutdown_with_timeout(timeout)
    }

    fn temporality(&self, kind: InstrumentKind) -> Temporality {
        self.0.temporality(kind)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use opentelemetry_sdk::metrics::data::{AggregatedMetrics, Metric, MetricData};

    use super::*;
    use crate::{
        net::connections::ConnectionLimiter,
        telemetry::metrics::{MemberMetrics, Observation, RequestMetrics, exposition, registry},
    };

    fn kind(metric: &Metric) -> &'static str {
        match metric.data() {
            AggregatedMetrics::U64(MetricData::Sum(_)) | AggregatedMetrics::F64(MetricData::Sum(_)) => "counter",
            AggregatedMetrics::U64(MetricData::Gauge(_)) => "gauge",
            AggregatedMetrics::F64(MetricData::Histogram(_)) => "histogram",
            other => panic!("{other:?}"),
        }
    }

    fn labels<'a>(attributes: impl Iterator<Item = &'a KeyValue>) -> String {
        let mut labels: Vec<_> = attributes.map(|pair| format!("{}={}", pair.key, pair.value)).collect();
        labels.sort();
        labels.join(" ")
    }

    #[test]
    fn otlp_exports_every_scraped_metric() {
        let ports = vec![ConnectionLimiter::new("data", 7)];
        let member = MemberMetrics::default();
        let mut requests = RequestMetrics::default();
        let registry = registry(&requests, ports.clone(), &member);
        let sources = MetricSources {
            ports,
            member: member.clone(),
        };
        let mut instruments = Instruments::new(Resource::builder_empty().build(), "test", sources);
        requests.attach_meter(instruments.meter());
        instruments.collect();
        member.set_source(|| vec![MetricSample::counters("changes", "Changes", "kind", vec![("put", 5)])]);
        for micros in [300, 300, 700] {
            requests.observe(Observation {
                route: "/keys/{key}",
                method: "GET",
                status: 200,
                code: None,
                elapsed: Duration::from_micros(micros),
            });
        }
        let collected = instruments.collect();
        let metrics = collected.scope_metrics().flat_map(|scope| scope.metrics());
        let metrics: BTreeMap<_, _> = metrics.map(|metric| (metric.name(), metric)).collect();

        let scrape = exposition(&registry).expect("a string").replace(" info\n", " gauge\n");
        let scraped: BTreeMap<_, _> = scrape
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
            .filter(|(name, _)| !name.starts_with("kvfleet_tenant_"))
            .collect();
        assert_eq!(scraped, metrics.iter().map(|(name, metric)| (*name, kind(metric))).collect());
        for (name, expected, value) in [
            ("kvfleet_changes", "kind=put", 5),
            ("kvfleet_http_requests", "code= method=GET route=/keys/{key} status=200", 3),
        ] {
            let AggregatedMetrics::U64(MetricData::Sum(sum)) = metrics[name].data() else {
                panic!("{name} is not a sum");
            };
            let points: Vec<_> = sum.data_points().map(|point| (labels(point.attributes()), point.value())).collect();
            assert_eq!(points, [(expected.to_owned(), value)]);
        }
        let AggregatedMetrics::F64(MetricData::Histogram(latency)) = metrics["kvfleet_http_request_duration_seconds"].data() else {
            panic!("the latency is not a histogram");
        };
        let point = latency.data_points().next().expect("one series");
        assert_eq!(labels(point.attributes()), "method=GET route=/keys/{key}");
        assert_eq!(
            (point.bounds().count(), point.bucket_counts().take(4).collect()),
            (16, vec![0, 2, 1, 0])
        );
    }
}
