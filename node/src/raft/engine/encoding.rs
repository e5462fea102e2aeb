//! Our own bytes for what openraft speaks of: log entries, the membership, and the calls between members. In: openraft's values. Out:
//! bytes, and values again; what cannot be read is an error, never a panic. Absent: the bytes of a command (`state` has them).
//!
//! The bodies of calls and answers are messages with numbered fields: a reader skips those that it does not know, and none that has its
//! default value is sent. What must not be skipped belongs to a feature level. Only the two calls that carry much (`Append`, `Snapshot`)
//! are laid out by hand, with a head that says how long it is.

mod append;
mod calls;
mod evict;
mod fields;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod golden;
mod history;
mod membership;
mod membership_calls;
mod payload;
mod replacement;
mod reply;
mod snapshot;

use bytes::Bytes;

pub(crate) use append::{AppendRequest, AppendResponse, CommitInfo};
pub use calls::Barrier;
pub(crate) use calls::{ForwardRequest, ProposeAttempt, ReadIndex, ReadIndexRequest, ReadIndexResponse, WaitRequest, WaitResponse};
pub(crate) use evict::{EvictRequest, EvictResponse};
pub(crate) use fields::{RpcBody, TenantUsage, Throttled, WireError};
pub(crate) use history::{HistoryRequest, HistoryResponse};
pub(crate) use membership::{decode_membership, encode_membership};
pub use membership_calls::MemberChange;
pub(crate) use membership_calls::{ChangeResponse, CommittedMembership, MembershipRequest};
pub(crate) use payload::{decode_payload, encode_payload};
pub(crate) use replacement::JoinMessage;
pub use replacement::{JoinCredential, JoinRequest, JoinResponse, ReleaseRequest, ReleaseResponse};
pub(crate) use snapshot::{CheckpointsResponse, SnapshotRequest, SnapshotResponse, SnapshotStep};

use fields::{WireResult, decode_message, encode_message};

/// Messages that are bodies as they are.
macro_rules! bodies {
    ($($body:ty),* $(,)?) => {$(
        impl Body for $body {
            fn encode(&self) -> Bytes {
                put(self)
            }

            fn decode(bytes: Bytes) -> Read<Self> {
                take(bytes)
            }
        }
    )*};
}

bodies!(
    EvictRequest,
    EvictResponse,
    HistoryRequest,
    HistoryResponse,
    ForwardRequest,
    ReadIndexRequest,
    WaitRequest,
    WaitResponse,
    CheckpointsResponse,
    ReleaseRequest,
    JoinMessage
);
