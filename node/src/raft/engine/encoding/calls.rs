//! The bodies of the small calls: votes, hand-overs, forwarded commands, reads. A call that this version cannot read is refused as malformed.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_api::error::Outcome;
use openraft::raft::{TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};

use super::{
    fields::{Body, LogIdField, Read, Refused, Spent, Unreadable, VoteField, put, required, take},
    said::{Answer, Said},
};
use crate::{
    limits::rate::Over,
    raft::{
        engine::types::{LogId, Types, Vote},
        error::ProposeError,
    },
    state::{Level, Response},
};

/// A call for a vote, its answer, and the call that hands leadership over.
#[derive(Clone, PartialEq, prost::Message)]
struct Ballot {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteField>,
    /// The last entry of the log; none in an empty one.
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdField>,
    /// In a call: it is part of a hand-over. In an answer: granted.
    #[prost(bool, tag = "3")]
    yes: bool,
    /// In a hand-over: the next leader.
    #[prost(fixed64, tag = "4")]
    to: u64,
}

impl Ballot {
    fn put(vote: Vote, last: Option<LogId>, yes: bool, to: u64) -> Bytes {
        let (vote, last) = (Some(vote.into()), last.map(Into::into));
        put(&Ballot { vote, last, yes, to })
    }

    fn take(bytes: Bytes) -> Read<(Vote, Option<LogId>, bool, u64)> {
        let Ballot { vote, last, yes, to } = take(bytes)?;
        Ok((required("vote", vote)?, last.map(Into::into), yes, to))
    }
}

impl Body for VoteRequest<Types> {
    fn encode(&self) -> Bytes {
        Ballot::put(self.vote, self.last_log_id, self.leadership_transfer, 0)
    }

    fn decode(bytes: Bytes) -> Read<Self> {
        let (vote, last_log_id, leadership_transfer, _) = Ballot::take(bytes)?;
        Ok(VoteRequest {
            vote,
            last_log_id,
            leadership_transfer,
        })
    }
}

impl Body for VoteResponse<Types> {
    fn encode(&self) -> Bytes {
        Ballot::put(self.vote, self.last_log_id, self.vote_granted, 0)
    }

    fn decode(bytes: Bytes) -> Read<Self> {
        let (vote, last, granted, _) = Ballot::take(bytes)?;
        Ok(VoteResponse::new(vote, last, granted))
    }
}

impl Body for TransferLeaderRequest<Types> {
    fn encode(&self) -> Bytes {
        Ballot::put(*self.from_leader(), self.last_log_id().copied(), false, *self.to_node_id())
    }

    fn decode(bytes: Bytes) -> Read<Self> {
        let (vote, last, _, to) = Ballot::take(bytes)?;
        Ok(TransferLeaderRequest::new(vote, to, last))
    }
}

impl Answer for TransferLeaderResponse<Types> {
    fn say(&self) -> Said {
        match self {
            Ok(()) => Said::new(1),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => Said {
                other_vote: Some((*actual).into()),
                ..Said::new(2).vote(*expected)
            },
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => Said {
                other_at: actual.map(Into::into),
                ..Said::new(3).at(*expected)
            },
        }
    }

    fn hear(said: Said) -> Read<Self> {
        Ok(match said.what {
            1 => Ok(()),
            2 => Err(TransferLeaderError::VoteChanged {
                expected: required("vote", said.vote)?,
                actual: required("vote", said.other_vote)?,
            }),
            3 => Err(TransferLeaderError::LogNotFlushed {
                expected: said.at.map(Into::into),
                actual: said.other_at.map(Into::into),
            }),
            _ => return said.unknown("answer to a hand-over"),
        })
    }
}

/// A command for the leader to stamp and propose. Answered by an [`Attempt`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ForwardCall {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) patience_ms: u32,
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

fn micros(Over { wait }: Over) -> u64 {
    u64::try_from(wait.as_micros()).unwrap_or(u64::MAX).max(1)
}

fn over(micros: u64) -> Over {
    Over {
        wait: Duration::from_micros(micros),
    }
}

fn level(number: u64) -> Read<Level> {
    u32::try_from(number).map(Level).map_err(|_| Unreadable::unknown("level", number))
}

/// What became of one attempt to propose a command, here or on the member that was asked.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// The caller has its answer.
    Over(Result<Response, ProposeError>),
    /// Certainly nothing was proposed: the member does not lead, or cannot take it at the moment.
    Untouched,
}

impl Answer for Attempt {
    fn say(&self) -> Said {
        let unknown = |outcome: &Outcome| u64::from(*outcome == Outcome::Unknown);
        match self {
            Attempt::Over(Ok(response)) => Said {
                bytes: response.encode(),
                ..Said::new(1)
            },
            Attempt::Untouched | Attempt::Over(Err(ProposeError::Draining)) => Said::new(2),
            Attempt::Over(Err(ProposeError::NoLeader { outcome })) => Said::new(3).number(unknown(outcome)),
            Attempt::Over(Err(ProposeError::Deadline { outcome })) => Said::new(4).number(unknown(outcome)),
            Attempt::Over(Err(ProposeError::TooLarge)) => Said::new(5),
            Attempt::Over(Err(ProposeError::Failed(reason))) => Said::new(6).text(reason),
            Attempt::Over(Err(ProposeError::NoRoom)) => Said::new(7),
            Attempt::Over(Err(ProposeError::Overloaded)) => Said::new(8),
            Attempt::Over(Err(ProposeError::NotYetSupported { needs, level })) => Said {
                number: needs.0.into(),
                other: level.0.into(),
                ..Said::new(9)
            },
            Attempt::Over(Err(ProposeError::RateLimited(over))) => Said::new(10).number(micros(*over)),
        }
    }

    fn hear(said: Said) -> Read<Self> {
        let outcome = match said.number {
            0 => Outcome::NotApplied,
            _ => Outcome::Unknown,
        };
        Ok(Attempt::Over(match said.what {
            1 => Ok(Response::decode(&said.bytes).map_err(|_| Unreadable::unknown("answer", 0_u64))?),
            2 => return Ok(Attempt::Untouched),
            3 => Err(ProposeError::NoLeader { outcome }),
            4 => Err(ProposeError::Deadline { outcome }),
            5 => Err(ProposeError::TooLarge),
            6 => Err(ProposeError::Failed(said.text)),
            7 => Err(ProposeError::NoRoom),
            8 => Err(ProposeError::Overloaded),
            9 => Err(ProposeError::NotYetSupported {
                needs: level(said.number)?,
                level: level(said.other)?,
            }),
            10 => Err(ProposeError::RateLimited(over(said.number))),
            _ => return said.unknown("answer to a command"),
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

/// Asks the leader what a linearizable read must have applied. Answered by [`ReadAnswer`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReadCall {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) patience_ms: u32,
    /// How the leader makes sure. One that it does not know is as good as a question to a quorum, which none goes beyond.
    #[prost(enumeration = "Barrier", tag = "2")]
    pub(crate) barrier: i32,
    /// Whose reads wait for the answer: each tenant once.
    #[prost(message, repeated, tag = "3")]
    pub(crate) spent: Vec<Spent>,
}

/// Asks a voter to say when it has applied a revision. Answered by [`WaitAnswer`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WaitCall {
    /// How long the asker waits.
    #[prost(uint32, tag = "1")]
    pub(crate) patience_ms: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) revision: u64,
}

/// Whether the voter has applied it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WaitAnswer {
    #[prost(bool, tag = "1")]
    pub(crate) applied: bool,
}

/// Where a linearizable read stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadAnswer {
    /// Apply up to `index`, then read as of `stamp_ms` (taken before the leader made sure that it still leads).
    At { index: u64, stamp_ms: u64 },
    /// The member does not lead, or has no quorum.
    Again,
}

impl Answer for ReadAnswer {
    fn say(&self) -> Said {
        match self {
            ReadAnswer::At { index, stamp_ms } => Said {
                other: *stamp_ms,
                ..Said::new(1).number(*index)
            },
            ReadAnswer::Again => Said::new(2),
        }
    }

    fn hear(said: Said) -> Read<Self> {
        match said.what {
            1 => Ok(ReadAnswer::At {
                index: said.number,
                stamp_ms: said.other,
            }),
            2 => Ok(ReadAnswer::Again),
            _ => said.unknown("answer to a read"),
        }
    }
}

/// The same for all reads that wait on a member, without those whose tenants are over their rate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadsAnswer {
    pub(crate) answer: ReadAnswer,
    /// The tenants that may not have all that was asked for.
    pub(crate) over: Vec<Refused>,
}

impl Answer for ReadsAnswer {
    fn say(&self) -> Said {
        Said {
            refused: self.over.clone(),
            ..self.answer.say()
        }
    }

    fn hear(mut said: Said) -> Read<Self> {
        let over = std::mem::take(&mut said.refused);
        let answer = ReadAnswer::hear(said)?;
        Ok(ReadsAnswer { answer, over })
    }
}
