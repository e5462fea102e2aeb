//! The bodies of the small calls: votes, hand-overs, forwarded commands, reads. A call that this version cannot read is refused as malformed.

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

/// A call for a vote, its answer, and the call that hands leadership over.
#[derive(Clone, PartialEq, prost::Message)]
struct VoteMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteField>,
    /// The last entry of the log; none in an empty one.
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdField>,
    /// In a call: it is part of a hand-over. In an answer: granted.
    #[prost(bool, tag = "3")]
    flag: bool,
    /// In a hand-over: the next leader.
    #[prost(fixed64, tag = "4")]
    target: u64,
}

impl VoteMessage {
    fn pack(vote: Vote, last: Option<LogId>, flag: bool, target: u64) -> Bytes {
        let (vote, last) = (Some(vote.into()), last.map(Into::into));
        encode_message(&VoteMessage { vote, last, flag, target })
    }

    fn unpack(bytes: Bytes) -> WireResult<(Vote, Option<LogId>, bool, u64)> {
        let VoteMessage { vote, last, flag, target } = decode_message(bytes)?;
        Ok((required("vote", vote)?, last.map(Into::into), flag, target))
    }
}

impl RpcBody for VoteRequest<Types> {
    fn encode(&self) -> Bytes {
        VoteMessage::pack(self.vote, self.last_log_id, self.leadership_transfer, 0)
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        let (vote, last_log_id, leadership_transfer, _) = VoteMessage::unpack(bytes)?;
        Ok(VoteRequest {
            vote,
            last_log_id,
            leadership_transfer,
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

impl ReplyCodec for TransferLeaderResponse<Types> {
    fn to_reply(&self) -> RpcReply {
        match self {
            Ok(()) => RpcReply::new(1),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => RpcReply {
                other_vote: Some((*actual).into()),
                ..RpcReply::new(2).vote(*expected)
            },
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => RpcReply {
                other_log_id: actual.map(Into::into),
                ..RpcReply::new(3).log_id(*expected)
            },
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            1 => Ok(()),
            2 => Err(TransferLeaderError::VoteChanged {
                expected: required("vote", reply.vote)?,
                actual: required("vote", reply.other_vote)?,
            }),
            3 => Err(TransferLeaderError::LogNotFlushed {
                expected: reply.log_id.map(Into::into),
                actual: reply.other_log_id.map(Into::into),
            }),
            _ => return reply.unknown("answer to a hand-over"),
        })
    }
}

/// A command for the leader to stamp and propose. Answered by an [`ProposeAttempt`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ForwardRequest {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    /// A proposal as `write::prepared` makes it, without a stamp.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) proposal: Bytes,
    /// What the asker has counted for the request, bytes; 0 when it counts nothing.
    #[prost(uint64, tag = "4")]
    pub(crate) cost: u64,
    /// How many requests it counts for in the tenant's rate. An asker that says so understands that it may be refused for the rate.
    #[prost(uint64, tag = "5")]
    pub(crate) requests: u64,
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

/// What became of one attempt to propose a command, here or on the member that was asked.
#[derive(Debug)]
pub(crate) enum ProposeAttempt {
    /// The caller has its answer.
    Done(Result<Response, ProposeError>),
    /// Certainly nothing was proposed: the member does not lead, or cannot take it at the moment.
    NotProposed,
}

impl ReplyCodec for ProposeAttempt {
    fn to_reply(&self) -> RpcReply {
        let unknown = |outcome: &Outcome| u64::from(*outcome == Outcome::Unknown);
        match self {
            ProposeAttempt::Done(Ok(response)) => RpcReply {
                bytes: response.encode(),
                ..RpcReply::new(1)
            },
            ProposeAttempt::NotProposed | ProposeAttempt::Done(Err(ProposeError::Draining)) => RpcReply::new(2),
            ProposeAttempt::Done(Err(ProposeError::NoLeader { outcome })) => RpcReply::new(3).number(unknown(outcome)),
            ProposeAttempt::Done(Err(ProposeError::Deadline { outcome })) => RpcReply::new(4).number(unknown(outcome)),
            ProposeAttempt::Done(Err(ProposeError::TooLarge)) => RpcReply::new(5),
            ProposeAttempt::Done(Err(ProposeError::Failed(reason))) => RpcReply::new(6).text(reason),
            ProposeAttempt::Done(Err(ProposeError::NoSpace)) => RpcReply::new(7),
            ProposeAttempt::Done(Err(ProposeError::Overloaded)) => RpcReply::new(8),
            ProposeAttempt::Done(Err(ProposeError::NotYetSupported { needs, level })) => RpcReply {
                number: needs.0.into(),
                other_number: level.0.into(),
                ..RpcReply::new(9)
            },
            ProposeAttempt::Done(Err(ProposeError::RateLimited(over))) => RpcReply::new(10).number(to_micros(*over)),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        let outcome = match reply.number {
            0 => Outcome::NotApplied,
            _ => Outcome::Unknown,
        };
        Ok(ProposeAttempt::Done(match reply.kind {
            1 => Ok(Response::decode(&reply.bytes).map_err(|_| WireError::unknown("answer", 0_u64))?),
            2 => return Ok(ProposeAttempt::NotProposed),
            3 => Err(ProposeError::NoLeader { outcome }),
            4 => Err(ProposeError::Deadline { outcome }),
            5 => Err(ProposeError::TooLarge),
            6 => Err(ProposeError::Failed(reply.text)),
            7 => Err(ProposeError::NoSpace),
            8 => Err(ProposeError::Overloaded),
            9 => Err(ProposeError::NotYetSupported {
                needs: level(reply.number)?,
                level: level(reply.other_number)?,
            }),
            10 => Err(ProposeError::RateLimited(from_micros(reply.number))),
            _ => return reply.unknown("answer to a command"),
        }))
    }
}

/// How the leader makes sure that it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Barrier {
    /// It asks a quorum: right whatever clocks do.
    Quorum = 0,
    /// It trusts a lease that a quorum gave it a moment ago, and asks only when that is over: right as long as no member's monotonic clock
    /// runs at more than twice the speed of another's, or stands still while its machine is suspended.
    Lease = 1,
}

/// Asks the leader what a linearizable read must have applied. Answered by [`ReadIndex`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReadIndexRequest {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    /// How the leader makes sure. One that it does not know is as good as a question to a quorum, which none goes beyond.
    #[prost(enumeration = "Barrier", tag = "2")]
    pub(crate) barrier: i32,
    /// Whose reads wait for the answer: each tenant once.
    #[prost(message, repeated, tag = "3")]
    pub(crate) usage: Vec<TenantUsage>,
}

/// Asks a voter to say when it has applied a revision. Answered by [`WaitResponse`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WaitRequest {
    /// How long the asker waits.
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) revision: u64,
}

/// Whether the voter has applied it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WaitResponse {
    #[prost(bool, tag = "1")]
    pub(crate) applied: bool,
}

/// Where a linearizable read stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadIndex {
    /// Apply up to `index`, then read as of `stamp_ms` (taken before the leader made sure that it still leads).
    At { index: u64, stamp_ms: u64 },
    /// The member does not lead, or has no quorum.
    Retry,
}

impl ReplyCodec for ReadIndex {
    fn to_reply(&self) -> RpcReply {
        match self {
            ReadIndex::At { index, stamp_ms } => RpcReply {
                other_number: *stamp_ms,
                ..RpcReply::new(1).number(*index)
            },
            ReadIndex::Retry => RpcReply::new(2),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        match reply.kind {
            1 => Ok(ReadIndex::At {
                index: reply.number,
                stamp_ms: reply.other_number,
            }),
            2 => Ok(ReadIndex::Retry),
            _ => reply.unknown("answer to a read"),
        }
    }
}

/// The same for all reads that wait on a member, without those whose tenants are over their rate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadIndexResponse {
    pub(crate) result: ReadIndex,
    /// The tenants that may not have all that was asked for.
    pub(crate) throttled: Vec<Throttled>,
}

impl ReplyCodec for ReadIndexResponse {
    fn to_reply(&self) -> RpcReply {
        RpcReply {
            throttled: self.throttled.clone(),
            ..self.result.to_reply()
        }
    }

    fn from_reply(mut reply: RpcReply) -> WireResult<Self> {
        let throttled = std::mem::take(&mut reply.throttled);
        let result = ReadIndex::from_reply(reply)?;
        Ok(ReadIndexResponse { result, throttled })
    }
}
