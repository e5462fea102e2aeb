//! The steps that the REST and Redis ports share: accept TLS, identify the caller, and find the shard that serves its tenant.

pub(crate) mod caller;
pub(crate) mod plain;
mod port;
pub mod relay;
pub(crate) mod tls;

pub use caller::{Caller, by_search, by_token, claimed_tenant};
pub use port::DataPort;
pub use tls::{PortTls, starts_with_tls};
