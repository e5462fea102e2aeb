//! The common wire format of all responses that are enums: a variant number and generic fields. Each response type defines their meaning.

use bytes::Bytes;

use super::fields::{LogIdField, RpcBody, Throttled, VoteField, WireError, WireResult, decode_message, encode_message};
use crate::{
    peer::PeerAddress,
    raft::engine::types::{LogId, Vote},
};

/// Longer text is truncated.
const MAX_TEXT_BYTES: usize = 1024;

/// A later release may add fields. A new value of `kind` needs a feature level.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RpcReply {
    /// Starts at 1, so that an empty body is invalid.
    #[prost(uint32, tag = "1")]
    pub(super) kind: u32,
    #[prost(string, tag = "2")]
    pub(super) text: String,
    #[prost(uint64, tag = "3")]
    pub(super) number: u64,
    #[prost(uint64, tag = "4")]
    pub(super) other_number: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) bytes: Bytes,
    #[prost(message, optional, tag = "6")]
    pub(super) vote: Option<VoteField>,
    #[prost(message, optional, tag = "7")]
    pub(super) other_vote: Option<VoteField>,
    #[prost(message, optional, tag = "8")]
    pub(super) log_id: Option<LogIdField>,
    #[prost(message, optional, tag = "9")]
    pub(super) other_log_id: Option<LogIdField>,
    #[prost(message, optional, tag = "10")]
    pub(super) member: Option<PeerAddress>,
    #[prost(message, repeated, tag = "11")]
    pub(super) throttled: Vec<Throttled>,
    #[prost(bool, tag = "12")]
    pub(super) contended: bool,
    #[prost(uint32, tag = "13")]
    pub(super) throttle_level: u32,
}

impl RpcReply {
    pub(super) fn new(kind: u32) -> Self {
        RpcReply {
            kind,
            ..RpcReply::default()
        }
    }

    pub(super) fn text(self, text: &str) -> Self {
        let end = text.floor_char_boundary(MAX_TEXT_BYTES);
        RpcReply {
            text: text.get(..end).unwrap_or_default().to_owned(),
            ..self
        }
    }

    pub(super) fn number(self, number: u64) -> Self {
        RpcReply { number, ..self }
    }

    pub(super) fn vote(self, vote: Vote) -> Self {
        RpcReply {
            vote: Some(vote.into()),
            ..self
        }
    }

    pub(super) fn log_id(self, log_id: Option<LogId>) -> Self {
        RpcReply {
            log_id: log_id.map(Into::into),
            ..self
        }
    }

    pub(super) fn unknown<T>(&self, field: &'static str) -> WireResult<T> {
        Err(WireError::unknown(field, self.kind))
    }
}

/// A response that is encoded as an `RpcReply`.
pub(crate) trait ReplyCodec: Sized {
    fn to_reply(&self) -> RpcReply;
    fn from_reply(reply: RpcReply) -> WireResult<Self>;
}

impl<A: ReplyCodec> RpcBody for A {
    fn encode(&self) -> Bytes {
        encode_message(&self.to_reply())
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        A::from_reply(decode_message(bytes)?)
    }
}
