//! Scrapes members, and computes the rates of members and tenants between two scrapes.
//!
//! Keep one [`Sampler`] per cluster, and call [`Sampler::sample`] at intervals. The first [`Sample`] has gauges but no rates.

mod sample;
mod sampler;
mod scrape;
mod traffic;

pub use self::{
    sample::{MemberSample, OTHER_TENANTS, Sample, TenantMetrics},
    sampler::{PodMetrics, Sampler},
    scrape::Gauges,
    traffic::Rates,
};
