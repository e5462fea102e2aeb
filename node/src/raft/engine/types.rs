//! What openraft is told to work with. The types here are openraft's and ours glued together; nothing of them is written to disk or
//! wire as it is (`encoding` has our own bytes, so another openraft changes none).

use std::fmt;

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;
use openraft::{
    impls::{Entry as RaftEntry, EntryPayload, Vote as RaftVote},
    vote::leader_id_std,
};

use crate::{peer::PeerAddress, state::Response};

openraft::declare_raft_types!(
    /// One shard's Raft: a leader per term, members by random u64.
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

pub(crate) type Committed = leader_id_std::CommittedLeaderId<u64>;
pub(crate) type LogId = openraft::LogId<Committed>;
pub(crate) type Vote = RaftVote<leader_id_std::LeaderId<u64, u64>>;
pub(crate) type Payload = EntryPayload<EntryData, u64, Member>;
pub(crate) type Entry = RaftEntry<Committed, Payload>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<Committed, u64, Member>;

/// A proposal or a list of writes, as `state` encodes it (`state::codec::entry`). Shared, never copied, from the request that built it to the disk.
#[derive(Clone, PartialEq, Eq)]
pub struct EntryData(pub Bytes);

impl fmt::Debug for EntryData {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// The length only: values do not belong in a log line.
impl fmt::Display for EntryData {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

/// What an entry's proposer is told: one answer per write, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Responses(pub Vec<Response>);

impl fmt::Display for Responses {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} answers", self.0.len())
    }
}

/// What the membership says of a member besides its id.
// openraft's storage suite makes members out of nothing.
#[cfg_attr(test, derive(Default))]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The pod's name, or `--name`.
    pub name: String,
    /// `host:port` of its peer port.
    pub peer: String,
}

impl Member {
    /// Where this member is called.
    pub(crate) fn peer_address(&self, id: u64) -> PeerAddress {
        let address = self.peer.clone();
        PeerAddress { id, address }
    }
}

impl From<&MemberAddress> for Member {
    fn from(member: &MemberAddress) -> Self {
        let (name, peer) = (member.name.clone(), member.peer.clone());
        Member { name, peer }
    }
}

/// The members of a configuration, for people.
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
