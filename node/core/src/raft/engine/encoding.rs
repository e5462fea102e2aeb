//! Encodings of log entries, memberships and peer RPCs, independent of openraft's types. Malformed input is an error, never a panic.
//! Commands are encoded by `state`.
//!
//! Request and response bodies are Protocol Buffers messages: a reader skips unknown fields, and default values are not sent. A field that
//! must not be skipped needs a feature level. Only the two bulk RPCs (`Append`, `Snapshot`) have a custom layout, with a length-prefixed
//! header.

mod append;
mod calls;
mod evict;
mod fields;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
#[cfg(test)]
mod golden;
mod history;
mod membership_calls;
mod payload;
mod replacement;
mod reply;
mod snapshot;

use bytes::Bytes;

pub(crate) use append::{AppendRequest, AppendResponse, CommitInfo};
pub use calls::Barrier;
pub(crate) use calls::{
    ForwardRequest, ForwardResponse, ProposeAttempt, ReadIndex, ReadIndexRequest, ReadIndexResponse, RedisPortResponse, TermResponse,
    WaitRequest, WaitResponse,
};
pub(crate) use evict::{EvictRequest, EvictResponse};
pub(crate) use fields::{RpcBody, TenantUsage, Throttled, WireError};
pub(crate) use history::{HistoryRequest, HistoryResponse};
pub use membership_calls::MemberChange;
pub(crate) use membership_calls::{ChangeResponse, CommittedMembership, MembershipRequest};
pub(crate) use payload::{decode_membership, decode_payload, encode_membership, encode_payload};
pub(crate) use replacement::JoinMessage;
pub use replacement::{JoinCredential, JoinRequest, JoinResponse, ReleaseRequest, ReleaseResponse};
pub(crate) use snapshot::{CheckpointsResponse, ScrubReport, SnapshotRequest, SnapshotResponse, SnapshotStep};

use fields::{WireResult, decode_message, encode_message};

/// Implements `RpcBody` for messages that need no conversion.
macro_rules! bodies {
    ($($body:ty),* $(,)?) => {$(
        impl RpcBody for $body {
            fn encode(&self) -> Bytes {
                encode_message(self)
            }

            fn decode(bytes: Bytes) -> WireResult<Self> {
                decode_message(bytes)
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
    TermResponse,
    RedisPortResponse,
    CheckpointsResponse,
    ReleaseRequest,
    JoinMessage
);
