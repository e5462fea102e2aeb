//! Reads the inputs of a Tenant reconcile from the caches, the API server and the members.

pub mod applied;
pub mod consent;
pub mod copies;
pub mod fetch;
pub mod input;
pub mod members;
pub mod passwords;
pub mod redis_port;
pub mod restores;
pub mod succession;
