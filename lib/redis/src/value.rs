//! Redis values, and the records that store them.

mod json;
mod list;
mod sorted_set;
mod spelling;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvfleet_api::record::Kind;

use self::json::{Score, Text};
pub(crate) use self::list::End;
pub use self::list::{List, ListEdits};
pub use self::sorted_set::SortedSet;
use self::spelling::Duplicates;
pub use self::spelling::Spelling;
use crate::escape::BLOCK_LEAD_BYTE;

const MEDIA_TYPES: [(Type, &str); 4] = [
    (Type::Hash, "application/vnd.kv.hash+json"),
    (Type::Set, "application/vnd.kv.set+json"),
    (Type::SortedSet, "application/vnd.kv.zset+json"),
    (Type::Stream, "application/vnd.kv.stream+json"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    String,
    List,
    Hash,
    Set,
    SortedSet,
    Stream,
}

impl Type {
    /// The type of a record. Ignores the case and the parameters of its media type.
    pub fn of(kind: Kind, content_type: Option<&str>) -> Type {
        match (kind, content_type.and_then(|text| text.split(';').next())) {
            (Kind::List, _) => Type::List,
            (Kind::Json, Some(media)) => {
                let known = MEDIA_TYPES.iter().find(|(_, name)| name.eq_ignore_ascii_case(media.trim()));
                known.map_or(Type::String, |(value_type, _)| *value_type)
            }
            _ => Type::String,
        }
    }

    /// The reply of TYPE.
    pub fn name(self) -> &'static str {
        match self {
            Type::String => "string",
            Type::List => "list",
            Type::Hash => "hash",
            Type::Set => "set",
            Type::SortedSet => "zset",
            Type::Stream => "stream",
        }
    }

    /// The kind and the media type of a collection's record. `None` means the default media type of the kind.
    pub fn record_type(self) -> (Kind, Option<String>) {
        let media = MEDIA_TYPES.iter().find(|(value_type, _)| *value_type == self);
        media.map_or((Kind::List, None), |(_, name)| (Kind::Json, Some((*name).to_owned())))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    String(Bytes),
    /// A string that REST can increment too.
    Counter(i64),
    List(List),
    Hash(BTreeMap<Bytes, Bytes>),
    Set(BTreeSet<Bytes>),
    SortedSet(SortedSet),
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    pub kind: Kind,
    /// `None` means the default media type of the kind.
    pub content_type: Option<String>,
    pub value: Bytes,
}

impl Value {
    /// Returns `None` if the value does not have the structure that its type requires.
    pub fn decode(kind: Kind, content_type: Option<&str>, value: &Bytes) -> Option<Value> {
        Some(match Type::of(kind, content_type) {
            Type::String if kind == Kind::Counter => Value::Counter(str::from_utf8(value).ok()?.parse().ok()?),
            Type::String => Value::String(value.clone()),
            Type::Stream => return None,
            Type::List => Value::List(List::stored(json::decode_array(value)?)),
            Type::Set => Value::Set(json::decode_array(value)?),
            Type::Hash => Value::Hash(json::decode_object(value)?.map(|(field, Text(text))| (field, text)).collect()),
            Type::SortedSet => Value::SortedSet(json::decode_object(value)?.map(|(member, Score(score))| (member, score)).collect()),
        })
    }

    pub fn encode(&self) -> Encoded {
        let (kind, value) = match self {
            Value::String(bytes) if str::from_utf8(bytes).is_ok() => (Kind::String, bytes.clone()),
            Value::String(bytes) => (Kind::Bytes, bytes.clone()),
            Value::Counter(number) => (Kind::Counter, number.to_string().into()),
            Value::List(list) => (Kind::List, json::encode_array(list.elements().iter())),
            Value::Set(set) => (Kind::Json, json::encode_array(set.iter())),
            Value::Hash(hash) => (Kind::Json, json::encode_object(hash, json::write_text)),
            Value::SortedSet(set) => (Kind::Json, json::encode_object(set.scores(), json::write_score)),
        };
        let media = MEDIA_TYPES.iter().find(|(value_type, _)| *value_type == self.value_type());
        let content_type = media.map(|(_, name)| (*name).to_owned());
        Encoded { kind, content_type, value }
    }

    /// Returns the spelling of the record that this collection was decoded from, if encoding it would alter an element.
    pub fn spelling(&self, stored: &Bytes) -> Option<Spelling> {
        let may_differ = match self.value_type() {
            Type::String | Type::Stream => false,
            Type::SortedSet => true,
            Type::List | Type::Hash | Type::Set => stored.contains(&BLOCK_LEAD_BYTE) || stored.windows(2).any(|pair| pair == br"\u"),
        };
        may_differ.then(|| Spelling::of(stored, &self.encode().value))?
    }

    /// Encodes a changed collection with the stored spelling of its other elements, and updates `spelling` to the result.
    pub fn encode_with(&self, spelling: &mut Option<Spelling>) -> Encoded {
        let mut encoded = self.encode();
        let duplicates = match self {
            Value::List(_) => Duplicates::Distinct,
            _ => Duplicates::Merged,
        };
        if let Some(restored) = spelling.take().and_then(|stored| stored.restore(&encoded.value, duplicates)) {
            *spelling = Spelling::of(&restored, &encoded.value);
            encoded.value = restored;
        }
        encoded
    }

    pub fn value_type(&self) -> Type {
        match self {
            Value::String(_) | Value::Counter(_) => Type::String,
            Value::List(_) => Type::List,
            Value::Hash(_) => Type::Hash,
            Value::Set(_) => Type::Set,
            Value::SortedSet(_) => Type::SortedSet,
        }
    }

    pub fn is_empty_collection(&self) -> bool {
        self.value_type() != Type::String && self.elements() == 0
    }

    /// The length of a collection, or 0 for a string. Takes constant time.
    pub fn elements(&self) -> usize {
        match self {
            Value::String(_) | Value::Counter(_) => 0,
            Value::List(list) => list.len(),
            Value::Hash(hash) => hash.len(),
            Value::Set(set) => set.len(),
            Value::SortedSet(set) => set.len(),
        }
    }
}
