//! Bodies of the `Release` RPC, which permits a member to set its data aside, and of the `Join` RPC, which adds a blank member.

use kvfleet_api::admin::MemberAddress;

use super::{
    fields::{WireError, WireResult},
    payload::MemberField,
    reply::{ReplyCodec, RpcReply},
};
use crate::peer::PeerAddress;

/// Requests the leader's permission to set this member's data aside.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReleaseRequest {
    /// The id in the member's data directory; `None` if it is unreadable or the directory is new.
    #[prost(fixed64, optional, tag = "1")]
    pub old: Option<u64>,
    /// The member's name, which identifies the voter to replace if `old` is `None`.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Only check whether the member still belongs to the group.
    #[prost(bool, tag = "3")]
    pub check_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReleaseResponse {
    /// The member may set its data aside and replace the voter `replaces`.
    Granted { replaces: u64 },
    /// The id is not in the group. The member may set its data aside, and has no voter to replace.
    NotMember,
    /// The member belongs to the group and is not to be replaced.
    StillMember,
    /// Retry on the leader, whose address is included if known.
    NotLeader(Option<PeerAddress>),
    /// Refused for now, with the reason.
    Refused(String),
}

/// The authorization of a blank member to join.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum JoinCredential {
    /// The id of the voter to replace, which a leader has released.
    #[prost(fixed64, tag = "3")]
    Replaces(u64),
    /// A join token.
    #[prost(string, tag = "4")]
    Token(String),
}

/// A blank member's request to join the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    pub credential: JoinCredential,
    /// The new member.
    pub member: MemberAddress,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinResponse {
    /// The member is a voter.
    Done,
    /// The voter to replace has already left the group.
    NothingToReplace,
    /// The contacted member cannot reach a leader.
    NoLeader,
    /// Not done yet, with the reason or the catch-up progress.
    RetryLater(String),
    /// Rejected permanently, with the reason.
    Rejected(String),
}

/// The values of `RpcReply::kind` for `ReleaseResponse`.
mod release_kind {
    pub(super) const GRANTED: u32 = 1;
    pub(super) const NOT_MEMBER: u32 = 2;
    pub(super) const STILL_MEMBER: u32 = 3;
    pub(super) const NOT_LEADER: u32 = 4;
    pub(super) const REFUSED: u32 = 5;
}

impl ReplyCodec for ReleaseResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            ReleaseResponse::Granted { replaces } => RpcReply::new(release_kind::GRANTED).number(*replaces),
            ReleaseResponse::NotMember => RpcReply::new(release_kind::NOT_MEMBER),
            ReleaseResponse::StillMember => RpcReply::new(release_kind::STILL_MEMBER),
            ReleaseResponse::NotLeader(leader) => RpcReply {
                member: leader.clone(),
                ..RpcReply::new(release_kind::NOT_LEADER)
            },
            ReleaseResponse::Refused(reason) => RpcReply::new(release_kind::REFUSED).text(reason),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            release_kind::GRANTED => ReleaseResponse::Granted { replaces: reply.number },
            release_kind::NOT_MEMBER => ReleaseResponse::NotMember,
            release_kind::STILL_MEMBER => ReleaseResponse::StillMember,
            release_kind::NOT_LEADER => ReleaseResponse::NotLeader(reply.member),
            release_kind::REFUSED => ReleaseResponse::Refused(reply.text),
            _ => return reply.unknown("release response"),
        })
    }
}

/// Wire format of a `JoinRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct JoinMessage {
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    #[prost(message, optional, tag = "2")]
    member: Option<MemberField>,
    #[prost(oneof = "JoinCredential", tags = "3, 4")]
    credential: Option<JoinCredential>,
}

impl JoinMessage {
    pub(crate) fn new(timeout_ms: u32, JoinRequest { credential, member }: &JoinRequest) -> Self {
        JoinMessage {
            timeout_ms,
            member: Some(member.into()),
            credential: Some(credential.clone()),
        }
    }

    pub(crate) fn into_request(self) -> WireResult<JoinRequest> {
        Ok(JoinRequest {
            credential: self.credential.ok_or(WireError::Missing { field: "credential" })?,
            member: self.member.ok_or(WireError::Missing { field: "member" })?.into_address(true),
        })
    }
}

/// The values of `RpcReply::kind` for `JoinResponse`.
mod join_kind {
    pub(super) const DONE: u32 = 1;
    pub(super) const NOTHING_TO_REPLACE: u32 = 2;
    pub(super) const NO_LEADER: u32 = 3;
    pub(super) const RETRY_LATER: u32 = 4;
    pub(super) const REJECTED: u32 = 5;
}

impl ReplyCodec for JoinResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            JoinResponse::Done => RpcReply::new(join_kind::DONE),
            JoinResponse::NothingToReplace => RpcReply::new(join_kind::NOTHING_TO_REPLACE),
            JoinResponse::NoLeader => RpcReply::new(join_kind::NO_LEADER),
            JoinResponse::RetryLater(reason) => RpcReply::new(join_kind::RETRY_LATER).text(reason),
            JoinResponse::Rejected(reason) => RpcReply::new(join_kind::REJECTED).text(reason),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            join_kind::DONE => JoinResponse::Done,
            join_kind::NOTHING_TO_REPLACE => JoinResponse::NothingToReplace,
            join_kind::NO_LEADER => JoinResponse::NoLeader,
            join_kind::RETRY_LATER => JoinResponse::RetryLater(reply.text),
            join_kind::REJECTED => JoinResponse::Rejected(reply.text),
            _ => return reply.unknown("join response"),
        })
    }
}
