//! The admin port: membership, group formation, tenants, settings, leadership, stats, and the copies and transfers of backups.
//!
//! Requests arrive over mTLS and carry the identity of the client certificate, whose role `access` checks. Writes are proposed to the group,
//! through the leader if this member is a follower. The types are in `kvfleet_api::admin` and `kvfleet_api::backup`.

mod access;
mod access_files;
mod context;
mod copier;
mod copy;
mod epoch;
mod failure;
mod fenced;
mod formation;
mod members;
mod membership;
mod pacer;
mod quarantined;
mod rebuild;
mod router;
mod scrub;
mod server;
mod settings;
mod shard;
mod stats;
mod tenants;
mod transfers;

pub use context::AdminContext;
pub use copier::Copier;
pub use quarantined::{QuarantineContext, ReleaseReply, router as quarantined_router};
pub use router::router;
pub use server::serve;
#[cfg(any(test, fuzzing))]
pub(crate) use transfers::fuzzing;
