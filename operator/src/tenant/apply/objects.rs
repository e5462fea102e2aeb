//! Deterministic builders for a Tenant's Kubernetes objects. They use no client.

mod connection;
mod secret;

pub use connection::Connection;
pub use secret::SecretBuilder;
