//! The member's report of its recent load and latencies, for the metrics port and the admin port (docs/internals/adr/0073).
//!
//! Every ten seconds, the `reporter` collects the tenants' meters into an `interval`. The `history` sums these up into periods.

mod history;
mod interval;
pub mod reporter;
pub mod routes;
mod usage;
