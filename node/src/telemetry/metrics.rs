//! What a member counts, and the port that shows it.
//!
//! In: [`RequestMetrics`], into which the data port reports every answered request, and the [`MetricSample`]s of the member's parts (`parts`), read at each
//! scrape. Out: `GET /metrics` in the OpenMetrics or the Prometheus text format. Absent by design: a label per tenant, key or client (a label's values must be few,
//! and known when the program is built, and none may change its value from scrape to scrape: each value is a time series for as long as the reader
//! keeps them); state of its own: apart from the request counters every figure is read when it is asked for; and any work that a scrape could wait
//! for: any caller that reaches the port may ask as often as it likes.

pub(crate) mod components;
mod member;
mod ports;
mod requests;
mod sample;
mod server;
mod sources;

pub use kvfleet_process_metrics::resident_bytes;
pub use member::MemberMetrics;
pub use requests::{Observation, RequestMetrics};
pub use sample::MetricSample;
pub(crate) use server::render;
pub use server::{exposition, registry, router};
pub use sources::MetricSources;
