//! The member's metrics, and the port that serves them in the OpenMetrics or Prometheus text format.
//!
//! The data port records each request in [`RequestMetrics`]. Every other metric is read from its component as a [`MetricSample`] at scrape
//! time (`components` and `latencies`).
//!
//! - Labels have few values, known at build time and stable between scrapes, because each value is a time series that Prometheus retains.
//!   There is no label for a key or client. The exceptions are the names of the other members, and the opt-in, bounded metrics of
//!   `tenants`.
//! - A scrape never waits for any work, because anyone who can reach the port may scrape at any rate.

pub mod components;
mod latencies;
mod member;
mod observation;
mod requests;
mod sample;
mod server;
mod tenants;

pub use kvfleet_process_metrics::resident_bytes;
pub use latencies::latency_metrics;
pub use member::{MemberMetrics, MetricSources};
pub use observation::Observation;
pub use requests::RequestMetrics;
pub use sample::{HistogramSeries, MetricSample};
pub(crate) use server::render;
pub use server::{exposition, registry, router};
