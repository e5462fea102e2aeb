//! Finds the clusters, timelines, recovery points and chains of a repository, from the names of its objects.

mod chain;
mod clusters;
mod copies;
mod forks;
mod index;
mod listing;
mod select;
mod settings;
#[cfg(test)]
pub(crate) mod tests;

pub use self::{
    chain::{Chain, Coverage, TenantHistory},
    clusters::{clusters, describe, earlier_clusters, source_cluster, timelines},
    copies::{Copies, TenantCopy},
    index::{Full, Increment, MAX_POINT_AGE_MS, TenantIndex, TimelineIndex},
    listing::Scope,
    select::Catalog,
    settings::RecordedSettings,
};
