//! Encoding of a log entry's payload, on disk and on the wire. The first byte identifies it: 1 to 0x7f is a proposal's format byte, and a
//! membership has its own. A blank entry is empty.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes, BytesMut};
use kvfleet_api::admin::MemberAddress;
use prost::Message as _;

use super::fields::{WireError, WireResult, decode_message};
use crate::raft::engine::types::{EntryData, Member, Membership, Payload, members};

/// Does not copy a proposal.
pub(crate) fn encode_payload(payload: &Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::new(),
        Payload::Normal(EntryData(bytes)) => bytes.clone(),
        Payload::Membership(membership) => encode_membership(membership),
    }
}

pub(crate) fn decode_payload(bytes: Bytes) -> WireResult<Payload> {
    match bytes.first() {
        None => Ok(Payload::Blank),
        Some(1..=0x7f) => Ok(Payload::Normal(EntryData(bytes))),
        Some(_) => decode_membership(bytes).map(Payload::Membership),
    }
}

/// The first byte of a membership, format 2.
const MEMBERSHIP_FORMAT: u8 = 0x82;

/// Equal memberships encode to equal bytes, because voters and members are sorted by id.
#[derive(Clone, PartialEq, prost::Message)]
struct MembershipMessage {
    /// Two during joint consensus, otherwise one.
    #[prost(message, repeated, tag = "1")]
    configurations: Vec<Voters>,
    #[prost(message, repeated, tag = "2")]
    members: Vec<MemberField>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Voters {
    #[prost(fixed64, repeated, tag = "1")]
    ids: Vec<u64>,
}

/// A member, in a membership or in an RPC.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct MemberField {
    #[prost(fixed64, tag = "1")]
    pub(super) id: u64,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(string, tag = "3")]
    pub(super) peer: String,
}

impl From<&MemberAddress> for MemberField {
    fn from(MemberAddress { id, name, peer, voter: _ }: &MemberAddress) -> Self {
        MemberField {
            id: *id,
            name: name.clone(),
            peer: peer.clone(),
        }
    }
}

impl MemberField {
    /// The voter flag is not encoded; the RPC implies it.
    pub(super) fn into_address(self, voter: bool) -> MemberAddress {
        let MemberField { id, name, peer } = self;
        MemberAddress { id, name, peer, voter }
    }
}

/// Encodes a membership for the log and the state machine: [`MEMBERSHIP_FORMAT`], then a Protocol Buffers message.
pub(crate) fn encode_membership(membership: &Membership) -> Bytes {
    let voters = |ids: &BTreeSet<u64>| Voters {
        ids: ids.iter().copied().collect(),
    };
    let message = MembershipMessage {
        configurations: membership.get_joint_config().iter().map(voters).collect(),
        members: members(membership).iter().map(Into::into).collect(),
    };
    let mut bytes = BytesMut::from(&[MEMBERSHIP_FORMAT][..]);
    message.encode_raw(&mut bytes);
    bytes.freeze()
}

pub(crate) fn decode_membership(mut bytes: Bytes) -> WireResult<Membership> {
    let format = bytes.try_get_u8()?;
    if format != MEMBERSHIP_FORMAT {
        return Err(WireError::unknown("membership format", format));
    }
    let MembershipMessage { configurations, members } = decode_message(bytes)?;
    // No release writes a configuration without voters, or a voter without an address.
    if configurations.iter().any(|voters| voters.ids.is_empty()) {
        return Err(WireError::unknown("voters", 0_u64));
    }
    let configurations = configurations.into_iter().map(|Voters { ids }| ids.into_iter().collect()).collect();
    let member = |MemberField { id, name, peer }| (id, Member { name, peer });
    let members: BTreeMap<_, _> = members.into_iter().map(member).collect();
    Membership::new(configurations, members).map_err(|_| WireError::unknown("voters", 0_u64))
}
