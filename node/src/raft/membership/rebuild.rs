//! Forces a new membership without a quorum, like etcd's `--force-new-cluster`, by appending an entry to the log while Raft is stopped.
//! Entries not known to be committed are kept, because the lost leader may have acknowledged them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use kvfleet_api::admin::MemberAddress;

use crate::{
    log::{Entry, LogId, Vote, Wal},
    raft::engine::{
        encoding::encode_payload,
        log_store::LogStore,
        types::{Member, Membership, Payload},
    },
};

/// Makes `member` the only voter, starting at `term`. Repeating it with the same term changes nothing.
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
