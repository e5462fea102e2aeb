//! Decodes log entries into plain values, for tools that read a log without running Raft.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;

use super::engine::{
    encoding,
    types::{EntryData, Member, Membership, Payload, members},
};
use crate::state::{
    Proposal,
    codec::entry::{self, Proposals},
};

/// The content of one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly every entry holds a command, and a box would cost each an allocation"
)]
pub enum LoggedEntry {
    /// A new leader's first entry.
    Blank,
    /// A command with its timestamp.
    Proposal(Proposal),
    /// Several writes, each with its timestamp.
    Writes(Vec<Proposal>),
    /// A new membership.
    Membership {
        /// Voter ids. Two sets during joint consensus.
        configurations: Vec<Vec<u64>>,
        /// All members, sorted by id.
        members: Vec<MemberAddress>,
    },
    /// A payload that this release cannot decode, with the reason.
    Unreadable(String),
}

impl LoggedEntry {
    pub fn decode(payload: Bytes) -> LoggedEntry {
        match encoding::decode_payload(payload) {
            Ok(Payload::Blank) => LoggedEntry::Blank,
            Ok(Payload::Normal(EntryData(bytes))) => match entry::decode(&bytes) {
                Ok(Proposals::One(proposal)) => LoggedEntry::Proposal(*proposal),
                Ok(Proposals::Many(writes)) => LoggedEntry::Writes(writes),
                Err(error) => LoggedEntry::Unreadable(error.to_string()),
            },
            Ok(Payload::Membership(membership)) => {
                let configurations = membership.get_joint_config().iter();
                LoggedEntry::Membership {
                    configurations: configurations.map(|voters| voters.iter().copied().collect()).collect(),
                    members: members(&membership),
                }
            }
            Err(error) => LoggedEntry::Unreadable(error.to_string()),
        }
    }
}

/// Encodes the fields of [`LoggedEntry::Membership`] as a log entry. Returns `None` if a voter is not among `members`.
pub fn membership_payload(configurations: Vec<Vec<u64>>, members: Vec<MemberAddress>) -> Option<Bytes> {
    let configurations = configurations.into_iter().map(|voters| voters.into_iter().collect()).collect();
    let member = |MemberAddress { id, name, peer, .. }| (id, Member { name, peer });
    let members: BTreeMap<_, _> = members.into_iter().map(member).collect();
    Some(encoding::encode_membership(&Membership::new(configurations, members).ok()?))
}
