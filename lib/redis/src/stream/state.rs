//! The names and values of the state tree. A name is a section, a colon and a suffix, so each section is a range of ranks.

use std::ops::Range;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use crate::collection::Collection;
use crate::keyspace::Error;
use crate::tree::{Item, damaged};

#[derive(Clone, Copy)]
pub(super) enum Section {
    /// By name.
    Groups,
    /// Of the group with this number, by name.
    Consumers(u64),
    /// By the consumer's number.
    ConsumerNames,
    /// The pending entries of the group with this number, by id.
    Pending(u64),
    /// The ids of the pending entries of the consumer with this number.
    Owned(u64),
}

impl Section {
    fn label(self) -> String {
        match self {
            Section::Groups => "g".to_owned(),
            Section::Consumers(group) => format!("c{group}"),
            Section::ConsumerNames => "n".to_owned(),
            Section::Pending(group) => format!("p{group}"),
            Section::Owned(consumer) => format!("o{consumer}"),
        }
    }

    pub(super) fn name(self, suffix: &[u8]) -> Vec<u8> {
        [self.label().as_bytes(), b":", suffix].concat()
    }

    pub(super) fn ranks(self, stream: &Collection) -> Result<Range<usize>, Error> {
        // The semicolon is the next byte after the colon.
        Ok(stream.index.rank(&self.name(b""))?..stream.index.rank((self.label() + ";").as_bytes())?)
    }
}

pub(super) fn suffix(item: &Item) -> Result<Bytes, Error> {
    item.name()?
        .splitn(2, |byte| *byte == b':')
        .nth(1)
        .map(Bytes::copy_from_slice)
        .ok_or_else(malformed)
}

pub(super) fn encode(name: &[u8], value: impl Serialize) -> Item {
    // Numbers and ids always have a JSON form.
    Item::member(name, &serde_json::to_vec(&value).unwrap_or_default())
}

pub(super) fn decode<T: DeserializeOwned>(item: &Item) -> Result<T, Error> {
    serde_json::from_slice(item.value_json()).map_err(|_| malformed())
}

pub(super) fn malformed() -> Error {
    damaged("the state of the stream has a malformed or missing member")
}
