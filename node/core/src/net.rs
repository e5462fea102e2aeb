//! Connection limits and TLS configuration, shared by all ports.

pub mod connections;
pub mod data_tls;
pub mod tls;
