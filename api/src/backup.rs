//! The admin requests that copy a tenant out of a shard and load one into it, and the status that `kvbackup` reports to the operator.
//!
//! A tenant has two ids. Tokens name [`TenantReport::id`](crate::tenant::TenantReport::id), which never changes. The requests in this
//! module name its *storage id*, under which its records are stored. A restore loads records under a new storage id and then switches the
//! tenant to it. Neither id is reused within a shard.

mod consent;
mod copy;
mod fingerprint;
mod standby;
mod status;
mod transfer;

pub use consent::*;
pub use copy::*;
pub use fingerprint::*;
pub use standby::*;
pub use status::*;
pub use transfer::*;
