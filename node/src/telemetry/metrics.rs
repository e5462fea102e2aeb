//! What a member counts, and the port that shows it.
//!
//! In: [`Requests`], into which the data port reports every answered request, and the [`Figure`]s of the member's parts (`parts`), read at each
//! scrape. Out: `GET /metrics` in the OpenMetrics or the Prometheus text format. Absent by design: a label per tenant, key or client (a label's values must be few,
//! and known when the program is built, and none may change its value from scrape to scrape: each value is a time series for as long as the reader
//! keeps them); state of its own: apart from the request counters every figure is read when it is asked for; and any work that a scrape could wait
//! for: any caller that reaches the port may ask as often as it likes.

mod figure;
mod member;
pub(crate) mod parts;
mod ports;
mod requests;
mod server;
mod sources;

pub use figure::Figure;
pub use kvfleet_process_metrics::resident_bytes;
pub use member::MemberFigures;
pub use requests::{Observation, Requests};
pub(crate) use server::render;
pub use server::{exposition, registry, router};
pub use sources::MetricSources;
