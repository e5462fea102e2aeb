//! An entry's payload as it is stored and sent. On disk it starts with a byte that tells payloads apart: a proposal's own format byte
//! (1 ..= 0x7f), or that of a membership; a blank entry has no bytes at all.

use bytes::Bytes;

use super::{
    fields::WireResult,
    membership::{decode_membership, encode_membership},
};
use crate::raft::engine::types::{EntryData, Payload};

/// Free for a proposal: its bytes are shared.
pub(crate) fn encode_payload(payload: &Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::new(),
        Payload::Normal(EntryData(bytes)) => bytes.clone(),
        Payload::Membership(membership) => encode_membership(membership),
    }
}

/// The payload of an entry that was stored or received.
pub(crate) fn decode_payload(bytes: Bytes) -> WireResult<Payload> {
    match bytes.first() {
        None => Ok(Payload::Blank),
        Some(1..=0x7f) => Ok(Payload::Normal(EntryData(bytes))),
        Some(_) => decode_membership(bytes).map(Payload::Membership),
    }
}
