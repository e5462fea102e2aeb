//! Converts a log entry into state machine input.

use std::io;

use crate::{
    raft::engine::{
        encoding,
        types::{self, Entry, Payload},
    },
    state::{
        CommittedEntry, EntryBody, EntryId,
        codec::entry::{self, Proposals},
    },
};

pub(crate) fn input(entry: &Entry) -> io::Result<CommittedEntry> {
    let Entry { log_id, payload } = entry;
    let id = EntryId {
        term: log_id.leader_id.term,
        index: log_id.index,
    };
    let body = match payload {
        Payload::Blank => EntryBody::Blank,
        Payload::Membership(membership) => EntryBody::Membership(encoding::encode_membership(membership)),
        Payload::Normal(types::EntryData(bytes)) => match entry::decode(bytes) {
            Ok(Proposals::One(proposal)) => EntryBody::Proposal(*proposal),
            Ok(Proposals::Many(writes)) => EntryBody::Writes(writes),
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, format!("log entry {log_id}: {error}"))),
        },
    };
    Ok(CommittedEntry { id, body })
}
