//! Finds the Tenants that need a reconcile, by watching clusters and Secrets and by comparing with the members periodically.

pub mod concerns;
pub mod rounds;
pub mod secrets;
pub mod survey;
