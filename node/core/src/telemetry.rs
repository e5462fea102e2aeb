//! Health probes, Prometheus metrics and OpenTelemetry export.

pub mod health;
pub mod metrics;
pub mod otlp;
pub mod signals;
