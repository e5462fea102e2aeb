//! The admin port: members, formation, tenants, settings, leadership, figures.
//!
//! In: requests over mTLS, each with the identity of its certificate. Out: the answers of `kvfleet_api::admin`; a write is proposed to the
//! group, on a follower by way of the leader. Members and the operator may read, the operator alone may write. Absent by design: records;
//! no caller reaches a tenant's data through here.

mod access;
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
