//! Scrapes members, and computes the rates of members and tenants between two scrapes.
//!
//! Keep one [`Sampler`] per cluster, and call [`Sampler::sample`] at intervals. The first [`Sample`] has gauges but no rates.

mod exposition;
mod sample;
mod sampler;
mod scrape;
mod source;
mod traffic;

pub use self::{
    sample::{MemberSample, OTHER_TENANTS, Sample, TenantMetrics},
    sampler::Sampler,
    scrape::Gauges,
    source::PodMetrics,
    traffic::Rates,
};
