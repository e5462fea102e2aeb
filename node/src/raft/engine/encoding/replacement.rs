//! The bodies of `Release` (may a member put its data aside?) and `Join` (take this member into the place of another).

use kvfleet_api::admin::MemberAddress;

use super::{
    fields::{WireError, WireResult},
    membership::MemberField,
    reply::{ReplyCodec, RpcReply},
};
use crate::peer::PeerAddress;

/// What a member asks.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReleaseRequest {
    /// The id that its data directory has or had; none when it cannot be read any more, or the directory is new.
    #[prost(fixed64, optional, tag = "1")]
    pub old: Option<u64>,
    /// Its name, by which the group knows whose place it had.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Only whether the member still belongs to the group.
    #[prost(bool, tag = "3")]
    pub check_only: bool,
}

/// The answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReleaseResponse {
    /// It may put its data aside, and take the place of `replaces`.
    Granted {
        /// A voter.
        replaces: u64,
    },
    /// Its id does not belong to the group: it may put its data aside, and has no place to take.
    NotMember,
    /// It is a member and not to be replaced.
    StillMember,
    /// Ask the leader.
    NotLeader(Option<PeerAddress>),
    /// Not now, and why.
    Refused(String),
}

/// What lets a blank member in.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum JoinCredential {
    /// The place of this member, which a leader has released.
    #[prost(fixed64, tag = "3")]
    Replaces(u64),
    /// A join token.
    #[prost(string, tag = "4")]
    Token(String),
}

/// A blank member's wish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// What lets it in.
    pub credential: JoinCredential,
    /// The new member.
    pub member: MemberAddress,
}

/// The answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinResponse {
    /// It votes, in the place of the other.
    Done,
    /// The other has left the group: there is no place to take.
    NothingToReplace,
    /// There is no leader to be found from here.
    NoLeader,
    /// Not now, and why; while it catches up, how far it is.
    RetryLater(String),
    /// Not now and not later, and why.
    Rejected(String),
}

impl ReplyCodec for ReleaseResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            ReleaseResponse::Granted { replaces } => RpcReply::new(1).number(*replaces),
            ReleaseResponse::NotMember => RpcReply::new(2),
            ReleaseResponse::StillMember => RpcReply::new(3),
            ReleaseResponse::NotLeader(leader) => RpcReply {
                member: leader.clone(),
                ..RpcReply::new(4)
            },
            ReleaseResponse::Refused(reason) => RpcReply::new(5).text(reason),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            1 => ReleaseResponse::Granted { replaces: reply.number },
            2 => ReleaseResponse::NotMember,
            3 => ReleaseResponse::StillMember,
            4 => ReleaseResponse::NotLeader(reply.member),
            5 => ReleaseResponse::Refused(reply.text),
            _ => return reply.unknown("answer to a release"),
        })
    }
}

/// A wish to join. Answered by [`JoinResponse`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct JoinMessage {
    /// How long the asker still waits.
    #[prost(uint32, tag = "1")]
    pub(crate) timeout_ms: u32,
    #[prost(message, optional, tag = "2")]
    member: Option<MemberField>,
    #[prost(oneof = "Admission", tags = "3, 4")]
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
            // An earlier program leaves an empty token out.
            credential: self.credential.unwrap_or_else(|| JoinCredential::Token(String::new())),
            member: self.member.ok_or(WireError::Missing { field: "member" })?.into_address(true),
        })
    }
}

impl ReplyCodec for JoinResponse {
    fn to_reply(&self) -> RpcReply {
        match self {
            JoinResponse::Done => RpcReply::new(1),
            JoinResponse::NothingToReplace => RpcReply::new(2),
            JoinResponse::NoLeader => RpcReply::new(3),
            JoinResponse::RetryLater(reason) => RpcReply::new(4).text(reason),
            JoinResponse::Rejected(reason) => RpcReply::new(5).text(reason),
        }
    }

    fn from_reply(reply: RpcReply) -> WireResult<Self> {
        Ok(match reply.kind {
            1 => JoinResponse::Done,
            2 => JoinResponse::NothingToReplace,
            3 => JoinResponse::NoLeader,
            4 => JoinResponse::RetryLater(reply.text),
            5 => JoinResponse::Rejected(reply.text),
            _ => return reply.unknown("answer to a wish to join"),
        })
    }
}
