//! A gauge or counter with its value at scrape time.

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

/// A metric's name (without `kvfleet_`), help text and current value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricSample {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Value {
    Single(u64),
    /// A label name, and a value for each label value. The label values are fixed at build time, because each is a time series.
    Labeled(&'static str, Vec<(&'static str, u64)>),
    /// The constant 1, with the information in its labels.
    Info(Vec<(&'static str, String)>),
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

    /// The value of each time series, with its label's name and value if it has one. Empty for [`MetricSample::info`].
    pub fn series(&self) -> Vec<(Option<(&'static str, &'static str)>, u64)> {
        match &self.value {
            Value::Single(value) => vec![(None, *value)],
            Value::Labeled(label, values) => values.iter().map(|(name, value)| (Some((*label, *name)), *value)).collect(),
            Value::Info(_) => Vec::new(),
        }
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let mut metric = encoder.encode_descriptor(self.name, self.help, None, self.kind)?;
        match &self.value {
            Value::Single(value) => encode(self.kind, *value, metric),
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
