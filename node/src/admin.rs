//! The admin port: membership, group formation, tenants, settings, leadership and stats.
//!
//! Requests arrive over mTLS and carry the identity of the client certificate. Members and the operator may read; only the operator may
//! write. Writes are proposed to the group, through the leader if this member is a follower. The types are in `kvfleet_api::admin`. No
//! route gives access to a tenant's records.

mod access;
mod access_report;
mod context;
mod epoch;
mod failure;
mod fenced;
mod formation;
mod members;
mod membership;
mod quarantined;
mod rebuild;
mod router;
mod server;
mod settings;
mod shard;
mod stats;
mod tenants;

pub use context::AdminContext;
pub use quarantined::{QuarantineContext, ReleaseReply, router as quarantined_router};
pub use router::router;
pub use server::serve;
