//! Forms a group: from a member list, which the operator or `standalone` supplies, or from one survivor.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use kvfleet_api::admin::MemberAddress;
use openraft::errors::{InitializeError as RaftInitializeError, RaftError};

use crate::{
    log::{Entry, LogId, Vote, Wal},
    raft::{
        core::Core,
        engine::{
            encoding::encode_payload,
            log_store::LogStore,
            types::{Member, Membership, Payload},
        },
        error::InitializeError,
        leadership::status::GroupStatus,
    },
};

pub(crate) async fn initialize(core: &Core, members: Vec<MemberAddress>) -> Result<(), InitializeError> {
    let id = core.settings.id;
    let listed: BTreeMap<u64, Member> = members.iter().map(|member| (member.id, member.into())).collect();
    if !listed.contains_key(&id) || members.iter().any(|member| !member.voter) {
        return Err(InitializeError::InvalidMembers { id });
    }
    if let Some(listed) = listed.get(&id).filter(|member| member.peer != core.settings.peer_advertise) {
        tracing::warn!(
            listed = listed.peer,
            advertised = core.settings.peer_advertise,
            "the member list has a different address for this member than the one it advertises"
        );
    }
    match core.raft.initialize(listed.clone()).await {
        Ok(()) => Ok(()),
        Err(RaftError::APIError(RaftInitializeError::NotAllowed(_))) => {
            let formed = GroupStatus::of(core).members;
            let voters = formed.iter().filter(|member| member.voter);
            if voters.map(|member| &member.id).eq(listed.keys()) {
                return Ok(());
            }
            Err(InitializeError::Conflict {
                members: formed.iter().map(|member| member.id.to_string()).collect(),
            })
        }
        Err(RaftError::APIError(RaftInitializeError::NotInMembers(_) | RaftInitializeError::InvalidMembership(_))) => {
            Err(InitializeError::InvalidMembers { id })
        }
        Err(RaftError::Fatal(fatal)) => Err(InitializeError::Failed(fatal.to_string())),
    }
}

/// Makes `member` the only voter, starting at `term`. Repeating it with the same term changes nothing.
///
/// Like etcd's `--force-new-cluster`, it needs no quorum: it appends an entry to the log while Raft is stopped. Entries not known to be
/// committed are kept, because the lost leader may have acknowledged them.
pub async fn force_single_voter(wal: &Wal, applied: Option<LogId>, member: &MemberAddress, term: u64) -> io::Result<()> {
    let log = LogStore::new(wal.clone());
    // After a crash that follows a snapshot install, the state is ahead of the log, and an entry below it would never be applied.
    if let Some(applied) = applied.filter(|applied| wal.last().is_none_or(|last| last.index < applied.index)) {
        log.write_durably(|wal, done| wal.purge_through(applied, done)).await?;
    }
    let Some(last) = wal.last().filter(|last| last.term < term) else {
        return Ok(());
    };
    let members = BTreeMap::from([(member.id, Member::from(member))]);
    let membership = Membership::new(vec![BTreeSet::from([member.id])], members).map_err(io::Error::other)?;
    let vote = Vote {
        term,
        voted_for: Some(member.id),
        committed: false,
    };
    let entry = Entry {
        id: LogId {
            term,
            leader: 0,
            index: last.index + 1,
        },
        payload: encode_payload(&Payload::Membership(membership)),
    };
    // Save the vote first: no entry may have a higher term than the vote.
    log.write_durably(|wal, done| wal.save_vote(vote, done)).await?;
    log.write_durably(|wal, done| wal.append(vec![entry], done)).await
}
