//! Bodies of the `Membership` RPC.

use std::fmt;

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;

use super::{
    fields::{LogIdField, RpcBody, WireError, WireResult, decode_message, encode_message},
    payload::{MemberField, decode_membership, encode_membership},
    reply::{ReplyCodec, RpcReply},
};
use crate::raft::engine::types::{LogId, Membership};
use crate::raft::error::{MembershipError, MembershipRefusal};

/// A requested membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a non-voting member. It must be running and blank: the id of a former member is never reused.
    AddLearner(MemberAddress),
    /// Makes a caught-up learner a voter.
    Promote { id: u64 },
    /// Permanently removes a voter or a learner.
    Remove { id: u64 },
    /// Adds `new` as a learner, waits until it has caught up, then swaps it for `old` in one joint change, so the number of voters never
    /// grows. `new` may have the name and address of `old`.
    Replace {
        /// A voter, which may be down.
        old: u64,
        /// A blank member.
        new: MemberAddress,
    },
}

impl fmt::Display for MemberChange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MemberChange::AddLearner(member) => write!(formatter, "adding {} ({})", member.name, member.id),
            MemberChange::Promote { id } => write!(formatter, "promoting {id}"),
            MemberChange::Remove { id } => write!(formatter, "removing {id}"),
            MemberChange::Replace { old, new } => write!(formatter, "replacing {old} by {} ({})", new.name, new.id),
        }
    }
}

/// Reads or changes the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MembershipRequest {
    /// The response is a [`CommittedMembership`].
    Get,
    /// The response is a [`ChangeResponse`].
    Change { timeout_ms: u32, change: MemberChange },
}

#[derive(Clone, PartialEq, prost::Message)]
struct RequestMessage {
    /// 1 get, 2 add a learner, 3 promote, 4 remove, 5 replace.
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint32, tag = "2")]
    timeout_ms: u32,
    /// The member to promote, remove or replace.
    #[prost(fixed64, tag = "3")]
    id: u64,
    /// The member to add.
    #[prost(message, optional, tag = "4")]
    member: Option<MemberField>,
}

impl RpcBody for MembershipRequest {
    fn encode(&self) -> Bytes {
        let (timeout_ms, change) = match self {
            MembershipRequest::Get => (0, None),
            MembershipRequest::Change { timeout_ms, change } => (*timeout_ms, Some(change)),
        };
        let (kind, id, member) = match change {
            None => (1, 0, None),
            Some(MemberChange::AddLearner(member)) => (2, 0, Some(member)),
            Some(MemberChange::Promote { id }) => (3, *id, None),
            Some(MemberChange::Remove { id }) => (4, *id, None),
            Some(MemberChange::Replace { old, new }) => (5, *old, Some(new)),
        };
        encode_message(&RequestMessage {
            kind,
            timeout_ms,
            id,
            member: member.map(Into::into),
        })
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        let message: RequestMessage = decode_message(bytes)?;
        let timeout_ms = message.timeout_ms;
        let id = message.id;
        // A new member starts as a learner.
        let member = message.member.map(|member| member.into_address(false));
        let member = member.ok_or(WireError::Missing { field: "member" });
        let change = match message.kind {
            1 => return Ok(MembershipRequest::Get),
            2 => MemberChange::AddLearner(member?),
            3 => MemberChange::Promote { id },
            4 => MemberChange::Remove { id },
            5 => MemberChange::Replace { old: id, new: member? },
            _ => return Err(WireError::unknown("membership request", message.kind)),
        };
        Ok(MembershipRequest::Change { timeout_ms, change })
    }
}

/// The latest membership that a member knows to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedMembership {
    /// `None` before the first membership.
    pub(crate) log_id: Option<LogId>,
    pub(crate) membership: Membership,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CommittedMessage {
    #[prost(message, optional, tag = "1")]
    log_id: Option<LogIdField>,
    /// Encoded as in the log.
    #[prost(bytes = "bytes", tag = "2")]
    membership: Bytes,
}

impl RpcBody for CommittedMembership {
    fn encode(&self) -> Bytes {
        encode_message(&CommittedMessage {
            log_id: self.log_id.map(Into::into),
            membership: encode_membership(&self.membership),
        })
    }

    fn decode(bytes: Bytes) -> WireResult<Self> {
        let CommittedMessage { log_id, membership } = decode_message(bytes)?;
        Ok(CommittedMembership {
            log_id: log_id.map(Into::into),
            membership: decode_membership(membership)?,
        })
    }
}

/// The result of one attempt at a membership change, locally or on the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChangeResponse {
    /// The result for the caller: applied, refused, still running or failed.
    Done(Result<(), MembershipError>),
    /// The member is not the leader, or is temporarily unavailable. Changes are idempotent, so a retry is safe.
    Retry,
}

/// The values of `RpcReply::kind` for `ChangeResponse`.
mod change_kind {
    pub(super) const OK: u32 = 1;
    pub(super) const RETRY: u32 = 2;
    pub(super) const REFUSED: u32 = 3;
    pub(super) const STILL_RUNNING: u32 = 4;
    pub(super) const FAILED: u32 = 5;
}

impl ReplyCodec for ChangeResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            ChangeResponse::Done(Ok(())) => RpcReply::new(change_kind::OK),
            ChangeResponse::Retry | ChangeResponse::Done(Err(MembershipError::Draining | MembershipError::NoLeader)) => {
                RpcReply::new(change_kind::RETRY)
            }
            ChangeResponse::Done(Err(MembershipError::Refused { refusal, detail })) => {
                RpcReply::new(change_kind::REFUSED).number(u64::from(refusal.code())).text(detail)
            }
            ChangeResponse::Done(Err(MembershipError::StillRunning(progress))) => RpcReply::new(change_kind::STILL_RUNNING).text(progress),
            ChangeResponse::Done(Err(MembershipError::Failed(reason))) => RpcReply::new(change_kind::FAILED).text(reason),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(ChangeResponse::Done(match reply.kind {
            change_kind::OK => Ok(()),
            change_kind::RETRY => return Ok(ChangeResponse::Retry),
            change_kind::REFUSED => {
                let refusal = u8::try_from(reply.number).ok().and_then(MembershipRefusal::from_code);
                Err(MembershipError::Refused {
                    refusal: refusal.ok_or(WireError::unknown("membership refusal", reply.number))?,
                    detail: reply.text,
                })
            }
            change_kind::STILL_RUNNING => Err(MembershipError::StillRunning(reply.text)),
            change_kind::FAILED => Err(MembershipError::Failed(reply.text)),
            _ => return reply.unknown("membership change response"),
        }))
    }
}
