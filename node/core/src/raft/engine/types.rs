//! openraft's type configuration. None of these types is serialized directly: `encoding` defines the formats, so upgrading openraft cannot
//! change them.

use std::fmt;

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;
use openraft::{
    impls::{Entry as RaftEntry, EntryPayload, Vote as RaftVote},
    vote::leader_id_std,
};

use crate::{peer::PeerAddress, state::Response};

openraft::declare_raft_types!(
    /// One leader per term; member ids are random `u64` values.
    pub Types:
        D = EntryData,
        R = Responses,
        NodeId = u64,
        Node = Member,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

#[cfg(not(all(test, tokio_unstable)))]
type Runtime = openraft::impls::TokioRuntime;
#[cfg(all(test, tokio_unstable))]
type Runtime = super::simulated::Runtime;

pub(crate) type CommittedLeaderId = leader_id_std::CommittedLeaderId<u64>;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = RaftVote<leader_id_std::LeaderId<u64, u64>>;
pub(crate) type Payload = EntryPayload<EntryData, Membership>;
pub(crate) type Entry = RaftEntry<CommittedLeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;

/// A proposal or a list of writes, encoded by `state::codec::entry`. The bytes are shared, never copied, from the request to the disk.
#[derive(Clone, PartialEq, Eq)]
pub struct EntryData(pub Bytes);

impl fmt::Debug for EntryData {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// Prints only the length, to keep values out of logs.
impl fmt::Display for EntryData {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

/// The result of an entry: one response per write, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Responses(pub Vec<Response>);

impl fmt::Display for Responses {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} responses", self.0.len())
    }
}

/// A member's name and address, as stored in the membership.
// openraft's storage test suite needs `Default`.
#[cfg_attr(test, derive(Default))]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The pod's name, or `--name`.
    pub name: String,
    /// `host:port` of its peer port.
    pub peer: String,
}

impl Member {
    pub(crate) fn peer_address(&self, id: u64) -> PeerAddress {
        let address = self.peer.clone();
        PeerAddress { id, address }
    }
}

impl From<&MemberAddress> for Member {
    fn from(member: &MemberAddress) -> Self {
        let name = member.name.clone();
        let peer = member.peer.clone();
        Member { name, peer }
    }
}

/// Lists the members with their names, addresses and voter flags.
pub(crate) fn members(membership: &Membership) -> Vec<MemberAddress> {
    let voters: Vec<u64> = membership.voter_ids().collect();
    let address = |(id, Member { name, peer }): (&u64, &Member)| MemberAddress {
        id: *id,
        name: name.clone(),
        peer: peer.clone(),
        voter: voters.contains(id),
    };
    membership.nodes().map(address).collect()
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

pub(crate) fn vote(term: u64, voted_for: u64, committed: bool) -> Vote {
    if committed {
        Vote::new_committed(term, voted_for)
    } else {
        Vote::new(term, voted_for)
    }
}
