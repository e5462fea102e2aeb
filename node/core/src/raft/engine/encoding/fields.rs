//! Building blocks of peer messages: log ids, votes, length-prefixed parts and the decoding error.

use bytes::{Buf, Bytes};

use crate::raft::engine::types::{LogId, Vote, log_id, vote};

/// Bytes that this release cannot decode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    #[error("the message is truncated")]
    Truncated,
    #[error("invalid message: {0}")]
    Protobuf(#[from] prost::DecodeError),
    #[error("`{field}` is missing")]
    Missing { field: &'static str },
    #[error("unknown value {value} in `{field}`: it was written by a later release")]
    Unknown { field: &'static str, value: u64 },
}

impl WireError {
    pub(crate) fn unknown(field: &'static str, value: impl Into<u64>) -> Self {
        let value = value.into();
        WireError::Unknown { field, value }
    }
}

impl From<bytes::TryGetError> for WireError {
    fn from(_: bytes::TryGetError) -> Self {
        WireError::Truncated
    }
}

pub(super) type WireResult<T> = Result<T, WireError>;

/// The body of a peer request or response.
pub(crate) trait RpcBody: Sized {
    fn encode(&self) -> Bytes;
    fn decode(bytes: Bytes) -> WireResult<Self>;
}

pub(super) fn encode_message(message: &impl prost::Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Byte fields share the memory of `bytes`.
pub(super) fn decode_message<M: prost::Message + Default>(bytes: Bytes) -> WireResult<M> {
    Ok(M::decode(bytes)?)
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct LogIdField {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

impl From<LogId> for LogIdField {
    fn from(id: LogId) -> Self {
        LogIdField {
            term: id.leader_id.term,
            index: id.index,
        }
    }
}

impl From<LogIdField> for LogId {
    fn from(LogIdField { term, index }: LogIdField) -> Self {
        log_id(term, index)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct VoteField {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(fixed64, tag = "2")]
    voted_for: u64,
    #[prost(bool, tag = "3")]
    committed: bool,
}

impl From<Vote> for VoteField {
    fn from(vote: Vote) -> Self {
        VoteField {
            term: vote.leader_id.term,
            voted_for: vote.leader_id.voted_for,
            committed: vote.committed,
        }
    }
}

impl From<VoteField> for Vote {
    fn from(field: VoteField) -> Self {
        vote(field.term, field.voted_for, field.committed)
    }
}

/// A tenant's usage on a follower since its last read index request.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TenantUsage {
    #[prost(uint32, tag = "1")]
    pub(crate) tenant: u32,
    /// Reads that wait for this request.
    #[prost(uint64, tag = "2")]
    pub(crate) requests: u64,
    /// Response bytes of earlier reads.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
}

/// A tenant whose reads exceed its rate limit.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Throttled {
    #[prost(uint32, tag = "1")]
    pub(crate) tenant: u32,
    /// Number of reads that may be served.
    #[prost(uint64, tag = "2")]
    pub(crate) allowed: u64,
    /// Microseconds until the other reads may be retried.
    #[prost(uint64, tag = "3")]
    pub(crate) wait_us: u64,
}

/// Converts a mandatory field.
pub(super) fn required<F: Into<T>, T>(field: &'static str, value: Option<F>) -> WireResult<T> {
    value.map(Into::into).ok_or(WireError::Missing { field })
}

/// Splits off a part that is prefixed with its `u16` length.
pub(super) fn take_header(bytes: &mut Bytes) -> WireResult<Bytes> {
    let length = usize::from(bytes.try_get_u16()?);
    take_slice(bytes, length)
}

pub(super) fn take_slice(bytes: &mut Bytes, length: usize) -> WireResult<Bytes> {
    if bytes.len() < length {
        return Err(WireError::Truncated);
    }
    Ok(bytes.split_to(length))
}
