//! A record, and the rows that it is kept in: a header with a small value in it, or a header and, beside it, a large value.
//!
//! Everything that decides about a record (conditions, quotas, expiry, lists of keys, the digest) needs the header alone. So background work
//! and limits read small rows however large the values are: the header has the value's length and, of a value that lies apart, its hash.

use std::ops::Deref;

use bytes::Bytes;
pub use kvfleet_api::record::Kind;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    codec::{
        DecodeError, fields,
        numbered::{choice, message, numbers},
    },
    list::List,
};
use crate::storage::{Keyspace, StoreError};

/// Values up to this size are kept in their header. Below it a row of its own costs more than it saves: a second row to write, find and
/// remove (and, on 256-byte records, a third of the write rate); above it a compaction of headers would copy the value again and again.
pub const MAX_INLINE_BYTES: usize = 1 << 10;

numbers!("kind of a value", Kind { 1 = String, 2 = Json, 3 = Bytes, 4 = Counter, 5 = List });

/// One record of a tenant: its header and its value, wherever that lies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Everything else.
    pub header: Header,
    /// The value as it was sent.
    pub value: Bytes,
}

impl Deref for Record {
    type Target = Header;

    fn deref(&self) -> &Header {
        &self.header
    }
}

/// Everything of a record but its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Its kind.
    pub kind: Kind,
    /// `Content-Type` as it was sent.
    pub content_type: Option<String>,
    /// `KV-Meta-*`, names lower case without the prefix, sorted.
    pub metadata: Vec<(String, String)>,
    /// The revision of its last change: its entity tag.
    pub revision: u64,
    /// The revision at which it came into being.
    pub create_revision: u64,
    /// When it came into being, Unix milliseconds.
    pub created_at_ms: u64,
    /// When it was last changed, Unix milliseconds.
    pub updated_at_ms: u64,
    /// From when on it is absent, Unix milliseconds; none = never.
    pub expires_at_ms: Option<u64>,
    /// Where its value is.
    pub value: ValueLocation,
    /// Its client's timestamp, Unix milliseconds: of the record from the first write on that brought one. None = none ever did.
    pub timestamp_ms: Option<u64>,
}

message!(Header {
    1 = kind,
    2 = revision,
    3 = create_revision,
    4 = created_at_ms,
    5 = updated_at_ms,
    6 = expires_at_ms,
    7 = content_type,
    8 = metadata,
    9 = value,
    10 = timestamp_ms,
});

/// Where a value is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueLocation {
    /// In the header's row.
    Inline(Bytes),
    /// In keyspace `values`, under the same key.
    Separate {
        /// Its length.
        length: u64,
        /// XXH3-128 of it.
        hash: u128,
    },
    /// A list's: the last elements in the header's row, those before them in keyspace `elements`.
    List(List),
}

choice!("place of a value", ValueLocation { 1 = Inline(bytes), 2 = Separate { 1 = length, 2 = hash }, 3 = List(list) });

impl ValueLocation {
    /// Where a value is kept.
    pub fn new(value: &Bytes) -> Self {
        if value.len() > MAX_INLINE_BYTES {
            ValueLocation::Separate {
                length: value.len() as u64,
                hash: xxh3_128(value),
            }
        } else {
            ValueLocation::Inline(value.clone())
        }
    }
}

impl Header {
    /// Whether it is absent at this moment.
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|expires| expires <= now_ms)
    }

    /// How long its value is.
    pub fn value_length(&self) -> u64 {
        match &self.value {
            ValueLocation::Inline(value) => value.len() as u64,
            ValueLocation::Separate { length, .. } => *length,
            ValueLocation::List(list) => list.json_len(),
        }
    }

    /// Whether its value has a row of its own.
    pub fn is_separate(&self) -> bool {
        matches!(self.value, ValueLocation::Separate { .. })
    }

    /// What the record is charged: the key, the value, metadata names and values, in bytes.
    pub fn charge(&self, key: &str) -> u64 {
        let value = match &self.value {
            ValueLocation::List(list) => list.bytes,
            _ => self.value_length(),
        };
        charge(key, value, &self.metadata)
    }

    /// Why this is not the value that was written with it; none when it is.
    pub(super) fn value_mismatch(&self, found: Option<&[u8]>) -> Option<String> {
        let (found, length, hash) = match (found, &self.value) {
            (None, ValueLocation::Inline(_)) => return None,
            (None, ValueLocation::Separate { .. }) => return Some("the value of a record is missing".to_owned()),
            (None, ValueLocation::List(_)) => return None,
            (Some(_), ValueLocation::Inline(_) | ValueLocation::List(_)) => return Some("a value beside one in its header".to_owned()),
            (Some(found), ValueLocation::Separate { length, hash }) => (found, *length, *hash),
        };
        if found.len() as u64 != length {
            return Some(format!("a value of {} bytes was written with {length}", found.len()));
        }
        (xxh3_128(found) != hash).then(|| "a value is not the one that was written".to_owned())
    }

    /// How many elements there are, of a list that has some in rows of their own: they are not part of a change.
    pub fn long_list_len(&self) -> Option<u64> {
        self.long_list().map(|list| list.count)
    }

    /// The list whose elements lie in rows of their own.
    pub(super) fn long_list(&self) -> Option<&List> {
        match &self.value {
            ValueLocation::List(list) if list.rows().is_some() => Some(list),
            _ => None,
        }
    }

    /// The record, with the value that lies apart if there is one.
    pub(super) fn into_record(self, separate: Option<Bytes>) -> Record {
        let value = match &self.value {
            ValueLocation::Inline(value) => value.clone(),
            ValueLocation::Separate { .. } => separate.unwrap_or_default(),
            ValueLocation::List(list) => separate.unwrap_or_else(|| list.inline_json()),
        };
        Record { header: self, value }
    }

    pub(crate) fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    pub(super) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a record", row)
    }
}

/// A record's header, and the row that it was read from: the digest counts that row's own bytes.
pub(crate) struct StoredHeader {
    pub(super) row: Bytes,
    header: Header,
}

impl StoredHeader {
    pub(super) fn decode(row: Bytes) -> Result<Self, StoreError> {
        let header = Header::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
        Ok(StoredHeader { row, header })
    }

    /// How long its row is; a value that lies apart is not part of it.
    pub(crate) fn bytes(&self) -> u64 {
        self.row.len() as u64
    }
}

impl Deref for StoredHeader {
    type Target = Header;

    fn deref(&self) -> &Header {
        &self.header
    }
}

/// The bytes of metadata names and values.
pub(crate) fn metadata_bytes(metadata: &[(String, String)]) -> u64 {
    metadata.iter().map(|(name, value)| (name.len() + value.len()) as u64).sum()
}

/// What a record of these parts is charged.
pub(crate) fn charge(key: &str, value: u64, metadata: &[(String, String)]) -> u64 {
    (key.len() as u64 + metadata_bytes(metadata)).saturating_add(value)
}
