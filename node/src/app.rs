//! What a tenant may ask of the shard, one method per call.
//!
//! In: a caller whose token is genuine, and what it wants, already parsed. Out: the answer, or a problem that names the reason and the
//! remedy. `app` decides access, builds commands, asks `raft`, and turns refusals into problems. Absent by design: HTTP, tokens' bytes,
//! and the deciding check of any limit: that is in `state`, where racing writes meet. The checks here only spare the log a command that
//! would be refused anyway.

mod admission;
mod blocking;
mod eviction;
mod failure;
mod feed;
mod memory;
mod operations;
mod range;
mod read;
mod read_tracking;
mod service;
mod sweep;
#[cfg(test)]
pub(crate) mod tests;
mod throttle;
mod write;

pub use admission::{Action, Admission, CostEstimate, Keys, Principal, Verb};
pub(crate) use failure::{
    batch_too_large, key_exists, key_not_found, precondition_failed, refusal as refused, sweep_incomplete, unexpected, value_too_large,
};
pub use feed::{Feed, FeedPage, FeedStart};
pub use memory::{TenantMemory, UNTRACKED_BYTES};
pub use operations::{PatchOptions, WriteOutcome};
pub use range::RangeDeleteResult;
pub use read::{CountAs, GetResult, PageLimits, PageResult, ReadInfo, ReadOptions};
pub use service::App;
pub use throttle::StreamThrottle;
pub(crate) use write::{check_sizes, put_result};
