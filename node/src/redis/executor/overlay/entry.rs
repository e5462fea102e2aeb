//! The state of one key in an overlay.

use kvfleet_api::record::Kind;
use kvfleet_node_state::state::{Header, Paged};
use kvfleet_redis::{
    keyspace::KeyInfo,
    value::{Encoded, Type, Value},
};

pub(crate) struct Entry {
    pub(crate) info: KeyInfo,
    pub(crate) attributes: Attributes,
    /// The key's record, unless the entry has replaced it.
    pub(super) stored: Option<Header>,
    /// The unchanged flat record of a renamed key.
    pub(super) moved: Option<Encoded>,
    /// `None` until the value is needed.
    pub(super) value: Option<Value>,
    /// The stored pages, which the entry keeps when it is renamed.
    pub(super) paged: Option<Paged>,
    pub(super) is_modified: bool,
    /// The size of the key and the value as they were read, or 0 for a new value.
    pub(super) read_bytes: u64,
}

/// The parts of a record that only REST can set. They survive a change of the value in place.
#[derive(Clone, Default)]
pub(crate) struct Attributes {
    pub(super) metadata: Vec<(String, String)>,
    /// With the kind of the record that had it.
    pub(super) content_type: Option<(Kind, String)>,
}

impl Attributes {
    pub(crate) fn metadata_bytes(&self) -> u64 {
        self.metadata.iter().map(|(name, text)| (name.len() + text.len()) as u64).sum()
    }
}

impl Entry {
    pub(crate) fn new(value: Value, expires_at_ms: Option<u64>, attributes: Attributes) -> Self {
        let info = KeyInfo {
            value_type: value.value_type(),
            expires_at_ms,
        };
        Entry {
            info,
            attributes,
            paged: None,
            stored: None,
            moved: None,
            value: Some(value),
            is_modified: true,
            read_bytes: 0,
        }
    }

    pub(super) fn of(key: &str, header: Header) -> Option<Self> {
        Some(Entry {
            info: KeyInfo {
                value_type: type_of(&header)?,
                expires_at_ms: header.expires_at_ms,
            },
            attributes: Attributes {
                metadata: header.metadata.clone(),
                content_type: header.content_type.clone().map(|media| (header.kind, media)),
            },
            paged: header.paged().copied(),
            read_bytes: key.len() as u64 + header.value_length(),
            stored: Some(header),
            moved: None,
            value: None,
            is_modified: false,
        })
    }

    /// A collection counts as its JSON text.
    pub(crate) fn value_bytes(&self) -> u64 {
        match (&self.value, &self.stored, &self.moved) {
            (_, Some(header), _) if !self.is_modified => header.value_length(),
            (_, _, Some(moved)) => moved.value.len() as u64,
            (Some(Value::String(text)), ..) => text.len() as u64,
            (Some(Value::Counter(number)), ..) => number.to_string().len() as u64,
            (Some(Value::Collection(collection)), ..) => collection.bytes(),
            (None, ..) => self.paged.map_or(0, |paged| paged.bytes),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.value.as_ref().is_some_and(Value::is_absent)
    }
}

/// Returns the Redis type of a record, or `None` for an empty collection, which reads as absent.
pub(crate) fn type_of(header: &Header) -> Option<Type> {
    header.redis_type()
}
