//! Finds the Tenants that need a reconcile, by watching clusters and by comparing with the members periodically.

pub mod cluster_filter;
pub mod compare;
pub mod schedule;
