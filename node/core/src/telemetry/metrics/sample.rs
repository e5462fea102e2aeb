//! A gauge, counter or histogram with its value at scrape time.

use std::time::Duration;

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

use super::observation::latency_buckets;
use crate::runtime::latency::LatencyCounts;

/// A metric's name (without `kvfleet_`), help text and current value.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricSample {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    value: Value,
}

#[derive(Clone, Debug, PartialEq)]
enum Value {
    Single(u64),
    Seconds(Duration),
    Histograms(Vec<HistogramSeries>),
    /// A label name, and a value for each label value. The label values are fixed at build time, because each is a time series.
    Labeled(&'static str, Vec<(&'static str, u64)>),
    /// The constant 1, with the information in its labels.
    Info(Vec<(&'static str, String)>),
}

/// One time series of a histogram, with the buckets of requests.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramSeries {
    /// The label's name and value.
    pub label: Option<(&'static str, String)>,
    /// The upper bound in seconds and the samples of each bucket, not cumulative. The last bound is infinite.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: Duration,
}

impl HistogramSeries {
    fn new(label: Option<(&'static str, String)>, counts: &LatencyCounts) -> Self {
        let mut buckets = Vec::new();
        let mut count = 0;
        for bound in latency_buckets().chain([f64::INFINITY]) {
            let cumulative = counts.count_up_to(Duration::try_from_secs_f64(bound).unwrap_or(Duration::MAX));
            buckets.push((bound, cumulative - count));
            count = cumulative;
        }

        HistogramSeries {
            label,
            buckets,
            count,
            sum: counts.sum(),
        }
    }

    fn encode(&self, metric: &mut MetricEncoder<'_>) -> Result<(), std::fmt::Error> {
        let sum = self.sum.as_secs_f64();
        let Some((name, value)) = &self.label else {
            return metric.encode_histogram::<NoLabelSet>(sum, self.count, &self.buckets, None);
        };
        let labels = [(*name, value.as_str())];
        let mut series = metric.encode_family(&labels)?;
        series.encode_histogram::<NoLabelSet>(sum, self.count, &self.buckets, None)
    }
}

impl MetricSample {
    /// A gauge. A `bool` becomes 1 or 0.
    pub fn gauge(name: &'static str, help: &'static str, value: impl Into<u64>) -> Self {
        let kind = MetricType::Gauge;
        let value = Value::Single(value.into());
        MetricSample { name, help, kind, value }
    }

    /// A counter, which only increases while the process runs. `_total` is appended to its name.
    pub fn counter(name: &'static str, help: &'static str, value: u64) -> Self {
        let kind = MetricType::Counter;
        let value = Value::Single(value);
        MetricSample { name, help, kind, value }
    }

    /// A gauge for each value of a label.
    pub fn gauges(name: &'static str, help: &'static str, label: &'static str, values: Vec<(&'static str, u64)>) -> Self {
        let kind = MetricType::Gauge;
        let value = Value::Labeled(label, values);
        MetricSample { name, help, kind, value }
    }

    /// A counter for each value of a label.
    pub fn counters(name: &'static str, help: &'static str, label: &'static str, values: Vec<(&'static str, u64)>) -> Self {
        let kind = MetricType::Counter;
        let value = Value::Labeled(label, values);
        MetricSample { name, help, kind, value }
    }

    /// A gauge of seconds, with a fraction.
    pub fn seconds_gauge(name: &'static str, help: &'static str, value: Duration) -> Self {
        let kind = MetricType::Gauge;
        let value = Value::Seconds(value);
        MetricSample { name, help, kind, value }
    }

    /// A counter of seconds, with a fraction.
    pub fn seconds_counter(name: &'static str, help: &'static str, value: Duration) -> Self {
        let kind = MetricType::Counter;
        let value = Value::Seconds(value);
        MetricSample { name, help, kind, value }
    }

    /// A histogram of durations in seconds.
    pub fn histogram(name: &'static str, help: &'static str, counts: &LatencyCounts) -> Self {
        let kind = MetricType::Histogram;
        let value = Value::Histograms(vec![HistogramSeries::new(None, counts)]);
        MetricSample { name, help, kind, value }
    }

    /// A histogram for each value of a label. The caller bounds their number.
    pub fn histograms<'a>(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl Iterator<Item = (&'a str, &'a LatencyCounts)>,
    ) -> Self {
        let kind = MetricType::Histogram;
        let series = values.map(|(value, counts)| HistogramSeries::new(Some((label, value.to_owned())), counts));
        let value = Value::Histograms(series.collect());
        MetricSample { name, help, kind, value }
    }

    /// A gauge of 1 whose labels hold the information. Each change starts a new time series, so it is not exported through OTLP.
    pub fn info(name: &'static str, help: &'static str, labels: Vec<(&'static str, String)>) -> Self {
        let kind = MetricType::Gauge;
        let value = Value::Info(labels);
        MetricSample { name, help, kind, value }
    }

    /// The metric's name, without `kvfleet_` and `_total`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    pub fn help(&self) -> &'static str {
        self.help
    }

    /// Whether it is a counter rather than a gauge.
    pub fn is_counter(&self) -> bool {
        self.kind == MetricType::Counter
    }

    pub fn is_histogram(&self) -> bool {
        self.kind == MetricType::Histogram
    }

    /// The value of a gauge or counter of seconds.
    pub fn seconds(&self) -> Option<f64> {
        match &self.value {
            Value::Seconds(value) => Some(value.as_secs_f64()),
            _ => None,
        }
    }

    /// The time series of a histogram. Empty for other metrics.
    pub fn histogram_series(&self) -> &[HistogramSeries] {
        match &self.value {
            Value::Histograms(series) => series,
            _ => &[],
        }
    }

    /// The value of each time series, with its label's name and value if it has one. Empty for information, seconds and histograms.
    pub fn series(&self) -> Vec<(Option<(&'static str, &'static str)>, u64)> {
        match &self.value {
            Value::Single(value) => vec![(None, *value)],
            Value::Labeled(label, values) => values.iter().map(|(name, value)| (Some((*label, *name)), *value)).collect(),
            Value::Info(_) | Value::Seconds(_) | Value::Histograms(_) => Vec::new(),
        }
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let mut metric = encoder.encode_descriptor(self.name, self.help, None, self.kind)?;
        match &self.value {
            Value::Single(value) => encode(self.kind, *value, metric),
            Value::Seconds(value) if self.is_counter() => ConstCounter::new(value.as_secs_f64()).encode(metric),
            Value::Seconds(value) => ConstGauge::new(value.as_secs_f64()).encode(metric),
            Value::Histograms(all) => all.iter().try_for_each(|series| series.encode(&mut metric)),
            Value::Labeled(label, values) => {
                for (name, value) in values {
                    encode(self.kind, *value, metric.encode_family(&[(*label, *name)])?)?;
                }
                Ok(())
            }
            Value::Info(labels) => encode(self.kind, 1, metric.encode_family(labels)?),
        }
    }
}

fn encode(kind: MetricType, value: u64, encoder: MetricEncoder<'_>) -> Result<(), std::fmt::Error> {
    match kind {
        MetricType::Gauge => ConstGauge::new(value).encode(encoder),
        _ => ConstCounter::new(value).encode(encoder),
    }
}
