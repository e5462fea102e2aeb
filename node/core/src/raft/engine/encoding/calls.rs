//! Bodies of the small RPCs: votes, leadership transfers, forwarded commands and reads. An undecodable request is refused as malformed.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_api::error::Outcome;
use openraft::raft::{TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};

use super::{
    fields::{LogIdField, RpcBody, TenantUsage, Throttled, VoteField, WireError, WireResult, decode_message, encode_message, required},
    reply::{ReplyCodec, RpcReply},
};
use crate::{
    limits::rate::RateExceeded,
    raft::{
        engine::types::{LogId, Types, Vote},
        error::ProposeError,
    },
    state::{Level, Response},
};

/// Wire format of vote requests, vote responses and leadership transfer requests.
#[derive(Clone, PartialEq, prost::Message)]
struct VoteMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteField>,
    /// The last log entry; `None` if the log is empty.
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdField>,
    /// In a vote request: it belongs to a leadership transfer. In a response: the vote is granted.
    #[prost(bool, tag = "3")]
    flag: bool,
    /// In a transfer request: the next leader.
    #[prost(fixed64, tag = "4")]
    target: u64,
}

impl VoteMessage {
    fn pack(vote: Vote, last: Option<LogId>, flag: bool, target: u64) -> Bytes {
        let vote = Some(vote.into());
        let last = last.map(Into::into);
        encode_message(&VoteMessage { vote, last, flag, target })
    }

    fn unpack(bytes: Bytes) -> WireResult<(Vote, Option<LogId>, bool, u64)> {
        let VoteMessage { vote, last, flag, target } = decode_message(bytes)?;
        Ok((required("vote", vote)?, last.map(Into::into), flag, target))
    }
}

impl RpcBody for VoteRequest<Types> {
    fn encode(&self) -> Bytes {
        VoteMessage::pack(self.vote, self.last_log_id, self.leadership_transfer_from.is_some(), 0)
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        let (vote, last_log_id, is_transfer, _) = VoteMessage::unpack(bytes)?;
        Ok(VoteRequest {
            vote,
            last_log_id,
            // The message does not name the transferring leader. `early_election::handle_vote` fills it in.
            leadership_transfer_from: is_transfer.then_some(vote),
        })
    }
}

impl RpcBody for VoteResponse<Types> {
    fn encode(&self) -> Bytes {
        VoteMessage::pack(self.vote, self.last_log_id, self.vote_granted, 0)
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        let (vote, last, granted, _) = VoteMessage::unpack(bytes)?;
        Ok(VoteResponse::new(vote, last, granted))
    }
}

impl RpcBody for TransferLeaderRequest<Types> {
    fn encode(&self) -> Bytes {
        VoteMessage::pack(*self.from_leader(), self.last_log_id().copied(), false, *self.to_node_id())
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        let (vote, last, _, target) = VoteMessage::unpack(bytes)?;
        Ok(TransferLeaderRequest::new(vote, target, last))
    }
}

/// The values of `RpcReply::kind` for `TransferLeaderResponse`.
mod transfer_kind {
    pub(super) const OK: u32 = 1;
    pub(super) const VOTE_CHANGED: u32 = 2;
    pub(super) const LOG_NOT_FLUSHED: u32 = 3;
}

impl ReplyCodec for TransferLeaderResponse<Types> {
    fn to_reply(&self) -> RpcReply {
        match self {
            Ok(()) => RpcReply::new(transfer_kind::OK),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => RpcReply {
                other_vote: Some((*actual).into()),
                ..RpcReply::new(transfer_kind::VOTE_CHANGED).vote(*expected)
            },
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => RpcReply {
                other_log_id: actual.map(Into::into),
                ..RpcReply::new(transfer_kind::LOG_NOT_FLUSHED).log_id(*expected)
            },
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            transfer_kind::OK => Ok(()),
            transfer_kind::VOTE_CHANGED => Err(TransferLeaderError::VoteChanged {
                expected: required("vote", reply.vote)?,
                actual: required("vote", reply.other_vote)?,
            }),
            transfer_kind::LOG_NOT_FLUSHED => Err(TransferLeaderError::LogNotFlushed {
                expected: reply.log_id.map(Into::into),
                actual: reply.other_log_id.map(Into::into),
            }),
            _ => return reply.unknown("transfer response"),
        })
    }
}

/// A command for the leader to timestamp and propose. The response is a [`ForwardResponse`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ForwardRequest {
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    /// A proposal without a timestamp, as encoded by `write::prepared`.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) proposal: Bytes,
    /// Bytes that the sender has accounted for the request; 0 if it accounts nothing.
    #[prost(uint64, tag = "4")]
    pub(crate) cost: u64,
    /// Requests to charge to the tenant's rate limit. A sender that sets this understands a rate-limit rejection.
    #[prost(uint64, tag = "5")]
    pub(crate) requests: u64,
    /// The revision of the view that admitted a write. A sender that sets this understands [`ProposeError::AccessChanged`].
    #[prost(uint64, optional, tag = "6")]
    pub(crate) admitted_at: Option<u64>,
}

fn to_micros(RateExceeded { retry_after }: RateExceeded) -> u64 {
    u64::try_from(retry_after.as_micros()).unwrap_or(u64::MAX).max(1)
}

fn from_micros(micros: u64) -> RateExceeded {
    RateExceeded {
        retry_after: Duration::from_micros(micros),
    }
}

fn level(number: u64) -> WireResult<Level> {
    u32::try_from(number).map(Level).map_err(|_| WireError::unknown("level", number))
}

/// The result of one attempt to propose a command, locally or on the leader.
#[derive(Debug)]
pub(crate) enum ProposeAttempt {
    /// The final result for the caller.
    Done(Result<Response, ProposeError>),
    /// Nothing was proposed, so a retry is safe: the member is not the leader or is temporarily unavailable.
    NotProposed,
}

/// The values of `RpcReply::kind` for `ProposeAttempt`.
mod propose_kind {
    pub(super) const OK: u32 = 1;
    pub(super) const NOT_PROPOSED: u32 = 2;
    pub(super) const NO_LEADER: u32 = 3;
    pub(super) const DEADLINE: u32 = 4;
    pub(super) const TOO_LARGE: u32 = 5;
    pub(super) const FAILED: u32 = 6;
    pub(super) const NO_SPACE: u32 = 7;
    pub(super) const OVERLOADED: u32 = 8;
    pub(super) const NOT_YET_SUPPORTED: u32 = 9;
    pub(super) const RATE_LIMITED: u32 = 10;
    pub(super) const ACCESS_CHANGED: u32 = 11;
}

impl ReplyCodec for ProposeAttempt {
    fn to_reply(&self) -> RpcReply {
        let unknown = |outcome: &Outcome| u64::from(*outcome == Outcome::Unknown);
        match self {
            ProposeAttempt::Done(Ok(response)) => RpcReply {
                bytes: response.encode(),
                ..RpcReply::new(propose_kind::OK)
            },
            ProposeAttempt::NotProposed | ProposeAttempt::Done(Err(ProposeError::Draining)) => RpcReply::new(propose_kind::NOT_PROPOSED),
            ProposeAttempt::Done(Err(ProposeError::NoLeader { outcome })) => {
                RpcReply::new(propose_kind::NO_LEADER).number(unknown(outcome))
            }
            ProposeAttempt::Done(Err(ProposeError::Deadline { outcome })) => RpcReply::new(propose_kind::DEADLINE).number(unknown(outcome)),
            ProposeAttempt::Done(Err(ProposeError::TooLarge)) => RpcReply::new(propose_kind::TOO_LARGE),
            ProposeAttempt::Done(Err(ProposeError::Failed(reason))) => RpcReply::new(propose_kind::FAILED).text(reason),
            ProposeAttempt::Done(Err(ProposeError::NoSpace)) => RpcReply::new(propose_kind::NO_SPACE),
            ProposeAttempt::Done(Err(ProposeError::Overloaded)) => RpcReply::new(propose_kind::OVERLOADED),
            ProposeAttempt::Done(Err(ProposeError::AccessChanged)) => RpcReply::new(propose_kind::ACCESS_CHANGED),
            ProposeAttempt::Done(Err(ProposeError::NotYetSupported { needs, level })) => RpcReply {
                number: needs.0.into(),
                other_number: level.0.into(),
                ..RpcReply::new(propose_kind::NOT_YET_SUPPORTED)
            },
            ProposeAttempt::Done(Err(ProposeError::RateLimited(over))) => {
                RpcReply::new(propose_kind::RATE_LIMITED).number(to_micros(*over))
            }
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        let outcome = match reply.number {
            0 => Outcome::NotApplied,
            _ => Outcome::Unknown,
        };
        Ok(ProposeAttempt::Done(match reply.kind {
            propose_kind::OK => Ok(Response::decode(&reply.bytes).map_err(|_| WireError::unknown("response", 0_u64))?),
            propose_kind::NOT_PROPOSED => return Ok(ProposeAttempt::NotProposed),
            propose_kind::NO_LEADER => Err(ProposeError::NoLeader { outcome }),
            propose_kind::DEADLINE => Err(ProposeError::Deadline { outcome }),
            propose_kind::TOO_LARGE => Err(ProposeError::TooLarge),
            propose_kind::FAILED => Err(ProposeError::Failed(reply.text)),
            propose_kind::NO_SPACE => Err(ProposeError::NoSpace),
            propose_kind::OVERLOADED => Err(ProposeError::Overloaded),
            propose_kind::ACCESS_CHANGED => Err(ProposeError::AccessChanged),
            propose_kind::NOT_YET_SUPPORTED => Err(ProposeError::NotYetSupported {
                needs: level(reply.number)?,
                level: level(reply.other_number)?,
            }),
            propose_kind::RATE_LIMITED => Err(ProposeError::RateLimited(from_micros(reply.number))),
            _ => return reply.unknown("forward response"),
        }))
    }
}

pub(crate) struct ForwardResponse {
    pub(crate) attempt: ProposeAttempt,
    /// Whether tenants compete on the leader. The sender then divides bulk writes, even if it serves only one tenant.
    pub(crate) contended: bool,
    /// Determines the size of those slices.
    pub(crate) throttle_level: u32,
}

impl ReplyCodec for ForwardResponse {
    fn to_reply(&self) -> RpcReply {
        RpcReply {
            contended: self.contended,
            throttle_level: self.throttle_level,
            ..self.attempt.to_reply()
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        let contended = reply.contended;
        let throttle_level = reply.throttle_level;
        ProposeAttempt::from_reply(reply).map(|attempt| ForwardResponse {
            attempt,
            contended,
            throttle_level,
        })
    }
}

/// The method by which the leader confirms its leadership for a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Barrier {
    /// Contacts a quorum. Correct regardless of clocks.
    Quorum = 0,
    /// Trusts a recent lease, and contacts a quorum only once it has expired. Correct as long as no member's monotonic clock runs more than
    /// twice as fast as another's, or stops while its machine is suspended.
    Lease = 1,
}

/// Requests the index that a linearizable read must wait for. The response is a [`ReadIndexResponse`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReadIndexRequest {
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    /// An unknown value counts as `Quorum`, the strongest barrier.
    #[prost(enumeration = "Barrier", tag = "2")]
    pub(crate) barrier: i32,
    /// One item per tenant whose reads wait for the response.
    #[prost(message, repeated, tag = "3")]
    pub(crate) usage: Vec<TenantUsage>,
    /// Whether the sender accepts an [unconfirmed](ReadIndexResponse::unconfirmed) index.
    #[prost(bool, tag = "4")]
    pub(crate) checks_term: bool,
    /// The end of the sender's log. Up to there, it applies an unconfirmed index without a commit notice.
    #[prost(uint64, tag = "5")]
    pub(crate) last_index: u64,
}

/// Waits until a voter has applied a revision.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WaitRequest {
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WaitResponse {
    #[prost(bool, tag = "1")]
    pub(crate) applied: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TermResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RedisPortResponse {
    /// 0 if the port is off.
    #[prost(uint32, tag = "1")]
    pub(crate) port: u32,
}

/// The leader's result for a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadIndex {
    /// Apply up to `index`, then read as of `stamp_ms`, which was taken before the leader confirmed its leadership.
    At { index: u64, stamp_ms: u64 },
    /// The member is not the leader, or has no quorum.
    Retry,
}

/// The values of `RpcReply::kind` for `ReadIndex`.
mod read_index_kind {
    pub(super) const AT: u32 = 1;
    pub(super) const RETRY: u32 = 2;
}

impl ReplyCodec for ReadIndex {
    fn to_reply(&self) -> RpcReply {
        match self {
            ReadIndex::At { index, stamp_ms } => RpcReply {
                other_number: *stamp_ms,
                ..RpcReply::new(read_index_kind::AT).number(*index)
            },
            ReadIndex::Retry => RpcReply::new(read_index_kind::RETRY),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        match reply.kind {
            read_index_kind::AT => Ok(ReadIndex::At {
                index: reply.number,
                stamp_ms: reply.other_number,
            }),
            read_index_kind::RETRY => Ok(ReadIndex::Retry),
            _ => reply.unknown("read index response"),
        }
    }
}

/// One read index for all reads that wait on a member, except those of tenants over their rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadIndexResponse {
    pub(crate) result: ReadIndex,
    /// Tenants whose reads may not all be served.
    pub(crate) throttled: Vec<Throttled>,
    /// The leader's vote, if it has asked no other member. The index is then valid only if the receiver has no higher term.
    pub(crate) unconfirmed: Option<Vote>,
}

impl From<ReadIndex> for ReadIndexResponse {
    fn from(result: ReadIndex) -> Self {
        ReadIndexResponse {
            result,
            throttled: Vec::new(),
            unconfirmed: None,
        }
    }
}

impl ReplyCodec for ReadIndexResponse {
    fn to_reply(&self) -> RpcReply {
        RpcReply {
            throttled: self.throttled.clone(),
            vote: self.unconfirmed.map(Into::into),
            ..self.result.to_reply()
        }
    }

    fn from_reply(mut reply: RpcReply) -> WireResult<Self> {
        let throttled = std::mem::take(&mut reply.throttled);
        let unconfirmed = reply.vote.take().map(Into::into);
        let result = ReadIndex::from_reply(reply)?;
        Ok(ReadIndexResponse {
            result,
            throttled,
            unconfirmed,
        })
    }
}
