//! Deterministic builders for a Tenant's Kubernetes objects. They use no client.

mod secret;

pub use secret::{SecretInput, claims, secret};
