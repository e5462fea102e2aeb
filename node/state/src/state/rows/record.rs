//! Records and their rows: a header with a small value inline, or a header and a separate row for a large value.
//!
//! Conditions, quotas, expiry, key listings and the digest need only the header, which has the length of the value and the hash of a
//! separate value. Background work and limit checks therefore read small rows, however large the values are.

use std::ops::Deref;

use bytes::Bytes;
use kvfleet_collections::Type;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    list::List,
    pages::{MAX_JOINED_BYTES, Paged},
};
use crate::{
    state::codec::{
        DecodeError, fields,
        numbered::{choice, message, numbers},
    },
    storage::{Keyspace, StoreError},
};

pub use kvfleet_api::record::Kind;
pub(crate) use kvfleet_api::record::rules::charge;

/// Values up to this size are stored in the header. For smaller values a second row to write, find and remove costs more than it saves (a
/// third of the write rate with 256-byte records). Larger values would be copied repeatedly by header compactions.
pub const MAX_INLINE_BYTES: usize = 1 << 10;

numbers!("value kind", Kind { 1 = String, 2 = Json, 3 = Bytes, 4 = Counter, 5 = List });

/// A record: its header and its value, whether inline or separate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub header: Header,
    /// The value as it was sent.
    pub value: Bytes,
}

/// The reason why a read has returned a paged collection without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Omission {
    /// It exceeds [`MAX_JOINED_BYTES`].
    TooLarge,
    /// A page is missing or malformed.
    Damaged,
}

impl Record {
    /// Returns why the value is missing, for a record that was read with its value.
    pub fn omission(&self) -> Option<Omission> {
        if !self.value.is_empty() {
            return None;
        }
        let paged = self.paged()?;
        Some(if paged.bytes > MAX_JOINED_BYTES {
            Omission::TooLarge
        } else {
            Omission::Damaged
        })
    }
}

impl Deref for Record {
    type Target = Header;

    fn deref(&self) -> &Header {
        &self.header
    }
}

/// The attributes of a record and the location of its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub kind: Kind,
    /// `Content-Type` as it was sent.
    pub content_type: Option<String>,
    /// `KV-Meta-*` headers, sorted, with lower-case names and without the prefix.
    pub metadata: Vec<(String, String)>,
    /// The revision of the last change, which is also the entity tag.
    pub revision: u64,
    pub create_revision: u64,
    /// Unix milliseconds.
    pub created_at_ms: u64,
    /// Unix milliseconds.
    pub updated_at_ms: u64,
    /// The record is absent from this time on, in Unix milliseconds. `None` if it never expires.
    pub expires_at_ms: Option<u64>,
    pub value: ValueLocation,
    /// The client timestamp in Unix milliseconds. `None` until the first write that has one.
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

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueLocation {
    /// In the header's row.
    Inline(Bytes),
    /// In keyspace `values`, under the same key.
    Separate {
        length: u64,
        /// XXH3-128 of the value.
        hash: u128,
    },
    /// A list: the last chunk is in the header's row, and earlier chunks are in keyspace `elements`.
    List(List),
    /// A collection whose elements are in pages.
    Paged(Paged),
}

choice!("value location", ValueLocation { 1 = Inline(bytes), 2 = Separate { 1 = length, 2 = hash }, 3 = List(list), 4 = Paged(paged) });

impl ValueLocation {
    /// Chooses the location by the size of the value.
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
    /// Returns the Redis type, or `None` for an empty collection, which reads as absent.
    pub fn redis_type(&self) -> Option<Type> {
        let found = Type::of(self.kind, self.content_type.as_deref());
        (found == Type::String || self.value_length() > "[]".len() as u64).then_some(found)
    }

    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|expires| expires <= now_ms)
    }

    pub fn value_length(&self) -> u64 {
        match &self.value {
            ValueLocation::Inline(value) => value.len() as u64,
            ValueLocation::Separate { length, .. } => *length,
            ValueLocation::List(list) => list.json_len(),
            ValueLocation::Paged(paged) => paged.bytes,
        }
    }

    /// Returns the length of the value that a read returns: 0 for a collection that is too large to be joined.
    pub fn read_length(&self) -> u64 {
        match self.paged() {
            Some(paged) if paged.bytes > MAX_JOINED_BYTES => 0,
            _ => self.value_length(),
        }
    }

    pub fn paged(&self) -> Option<&Paged> {
        match &self.value {
            ValueLocation::Paged(paged) => Some(paged),
            _ => None,
        }
    }

    /// Whether this record still has the value that it had with the `earlier` header.
    pub fn has_value_of(&self, earlier: &Header) -> bool {
        // The header of a paged collection has no hash of its elements.
        self.value == earlier.value && (self.paged().is_none() || self.revision == earlier.revision)
    }

    /// Whether the header's row has the whole value.
    pub fn is_self_contained(&self) -> bool {
        !self.is_separate() && self.long_list().is_none() && self.paged().is_none()
    }

    /// Like [`Header::charge`], but without the pages, which are records of their own.
    pub fn own_bytes(&self, key: &str) -> u64 {
        self.paged().map_or_else(|| self.charge(key), |_| charge(key, 0, &self.metadata))
    }

    /// Whether the value has its own row.
    pub fn is_separate(&self) -> bool {
        matches!(self.value, ValueLocation::Separate { .. })
    }

    /// Returns the quota charge: the bytes of the key, the value and the metadata names and values.
    pub fn charge(&self, key: &str) -> u64 {
        let value = match &self.value {
            ValueLocation::List(list) => list.bytes,
            _ => self.value_length(),
        };
        charge(key, value, &self.metadata)
    }

    /// Verifies a separately stored value against the header. Returns a description of the mismatch, if any.
    pub(crate) fn value_mismatch(&self, found: Option<&[u8]>) -> Option<String> {
        let (found, length, hash) = match (found, &self.value) {
            (None, ValueLocation::Inline(_)) => return None,
            (None, ValueLocation::Separate { .. }) => return Some("the value of a record is missing".to_owned()),
            (None, ValueLocation::List(_) | ValueLocation::Paged(_)) => return None,
            (Some(_), ValueLocation::Inline(_) | ValueLocation::List(_) | ValueLocation::Paged(_)) => {
                return Some("a record with an inline value also has a value row".to_owned());
            }
            (Some(found), ValueLocation::Separate { length, hash }) => (found, *length, *hash),
        };
        if found.len() as u64 != length {
            return Some(format!("a value has {} bytes, expected {length}", found.len()));
        }
        (xxh3_128(found) != hash).then(|| "a value does not match its hash".to_owned())
    }

    /// Returns the length of a list that has element rows. Change events omit the elements of such a list.
    pub fn long_list_len(&self) -> Option<u64> {
        self.long_list().map(|list| list.count)
    }

    /// Returns the list if it has element rows.
    pub fn long_list(&self) -> Option<&List> {
        match &self.value {
            ValueLocation::List(list) if list.rows().is_some() => Some(list),
            _ => None,
        }
    }

    /// Builds the record. `separate` is the value if it is stored outside the header.
    pub(crate) fn into_record(self, separate: Option<Bytes>) -> Record {
        let value = match &self.value {
            ValueLocation::Inline(value) => value.clone(),
            ValueLocation::Separate { .. } | ValueLocation::Paged(_) => separate.unwrap_or_default(),
            ValueLocation::List(list) => separate.unwrap_or_else(|| list.inline_json()),
        };
        Record { header: self, value }
    }

    pub fn encode(&self) -> Bytes {
        fields::encode(self)
    }

    pub(crate) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a record", row)
    }
}

/// A decoded header with its encoded row, which the digest hashes.
pub(crate) struct StoredHeader {
    pub(crate) row: Bytes,
    header: Header,
}

impl StoredHeader {
    pub(crate) fn decode(row: Bytes) -> Result<Self, StoreError> {
        let header = Header::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
        Ok(StoredHeader { row, header })
    }

    /// Returns the size of the row, excluding a separate value.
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
