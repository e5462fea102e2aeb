//! Reads the inputs of a Tenant reconcile from the caches, the API server and the members.

pub mod input;
pub mod consent;
pub mod fetch;
pub mod members;
pub mod applied;
