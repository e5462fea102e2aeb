//! Finds the Tenants that need a reconcile, by watching clusters and Secrets and by comparing with the members periodically.

pub mod cluster_filter;
pub mod compare;
pub mod schedule;
pub mod secrets;
