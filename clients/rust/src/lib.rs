//! Rust client for kvfleet.
//!
//! [`data`] is a REST client for a cluster's data port, and uses a tenant's token. [`admin`] is a client for the members' admin ports, and
//! uses the operator's certificate. The crate depends neither on Kubernetes nor on the internals of a member.

pub mod admin;
pub mod data;
mod tls;

pub use tls::{TlsError, without_trust};
