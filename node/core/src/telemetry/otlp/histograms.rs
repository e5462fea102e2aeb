//! Adds the member's own histograms to each export of metrics.
//!
//! The OpenTelemetry SDK cannot observe an external histogram. Recording every duration in the SDK too would slow down the log and the
//! reads, and the SDK would keep the series of a removed member forever. So the histograms are appended to the encoded message.

use std::time::{SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use axum::http::{Request, Response};
use bytes::Bytes;
use opentelemetry_http::{HttpClient, HttpError};
use serde_json::{Value, json};

use super::transport::Transport;
use crate::telemetry::metrics::{HistogramSeries, MemberMetrics, MetricSample};

/// `AGGREGATION_TEMPORALITY_CUMULATIVE`.
const CUMULATIVE: u8 = 2;

/// The HTTP client of the metric exporter.
#[derive(Debug)]
pub(super) struct HistogramAppender {
    transport: Transport,
    member: MemberMetrics,
    started: SystemTime,
}

impl HistogramAppender {
    pub(super) fn new(transport: Transport, member: MemberMetrics) -> Self {
        HistogramAppender {
            transport,
            member,
            started: SystemTime::now(),
        }
    }

    /// Returns `None` unless `body` is an `ExportMetricsServiceRequest` in JSON.
    fn append(&self, body: &[u8]) -> Option<Bytes> {
        let mut message: Value = serde_json::from_slice(body).ok()?;
        let metrics = message.pointer_mut("/resourceMetrics/0/scopeMetrics/0/metrics")?.as_array_mut()?;
        metrics.extend(self.member.read().iter().filter_map(|metric| self.encode(metric)));
        Some(message.to_string().into())
    }

    /// Returns `None` if the metric has no histogram series.
    fn encode(&self, metric: &MetricSample) -> Option<Value> {
        let points: Vec<_> = metric.histogram_series().iter().map(|series| self.data_point(series)).collect();
        if points.is_empty() {
            return None;
        }
        Some(json!({
            "name": format!("kvfleet_{}", metric.name()),
            "description": metric.help(),
            "histogram": {"aggregationTemporality": CUMULATIVE, "dataPoints": points},
        }))
    }

    /// OTLP encodes 64-bit integers as strings.
    fn data_point(&self, series: &HistogramSeries) -> Value {
        let labels = series.label.iter();
        let attributes = labels.map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}));
        let bounds = series.buckets.iter().map(|(bound, _)| *bound).filter(|bound| bound.is_finite());
        let counts = series.buckets.iter().map(|(_, count)| count.to_string());
        json!({
            "attributes": attributes.collect::<Vec<_>>(),
            "startTimeUnixNano": unix_nanos(self.started),
            "timeUnixNano": unix_nanos(SystemTime::now()),
            "count": series.count.to_string(),
            "sum": series.sum.as_secs_f64(),
            "explicitBounds": bounds.collect::<Vec<_>>(),
            "bucketCounts": counts.collect::<Vec<_>>(),
        })
    }
}

#[async_trait]
impl HttpClient for HistogramAppender {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let request = request.map(|body| self.append(&body).unwrap_or(body));
        self.transport.send_bytes(request).await
    }
}

fn unix_nanos(time: SystemTime) -> String {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().to_string()
}
