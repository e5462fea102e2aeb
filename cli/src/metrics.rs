//! Scrapes members and reads their activity reports, and computes the rates of members and tenants between two scrapes.
//!
//! Keep one [`Sampler`] per cluster, and call [`Sampler::sample`] at intervals. The first [`Sample`] has gauges but no rates.

mod activity;
mod sample;
mod sampler;
mod scrape;
mod traffic;

#[cfg(test)]
pub use self::activity::ActivityFailure;
pub use self::{
    activity::Activity,
    sample::{MemberSample, OTHER_TENANTS, Sample, TenantMetrics},
    sampler::{PodMetrics, Sampler},
    scrape::Gauges,
    traffic::Rates,
};
