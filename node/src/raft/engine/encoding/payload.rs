//! Encoding of a log entry's payload, on disk and on the wire. The first byte identifies it: 1 to 0x7f is a proposal's format byte, and a
//! membership has its own. A blank entry is empty.

use bytes::Bytes;

use super::{
    fields::WireResult,
    membership::{decode_membership, encode_membership},
};
use crate::raft::engine::types::{EntryData, Payload};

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
