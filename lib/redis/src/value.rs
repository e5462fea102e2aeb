//! Redis values, and the records that store them.

use bytes::Bytes;
use kvfleet_api::record::Kind;

use crate::collection::Collection;
use crate::keyspace::Error;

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

#[derive(Clone)]
pub enum Value {
    String(Bytes),
    /// A string that REST can increment too.
    Counter(i64),
    Collection(Box<Collection>),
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
            value_type => Value::Collection(Box::new(Collection::decode(value_type, value)?)),
        })
    }

    /// Returns the flat record. Fails only for a paged collection.
    pub fn encode(&self) -> Result<Encoded, Error> {
        let ((kind, content_type), value) = match self {
            Value::String(bytes) if str::from_utf8(bytes).is_ok() => ((Kind::String, None), bytes.clone()),
            Value::String(bytes) => ((Kind::Bytes, None), bytes.clone()),
            Value::Counter(number) => ((Kind::Counter, None), number.to_string().into()),
            Value::Collection(collection) => (collection.value_type().record_type(), collection.encode()?),
        };
        Ok(Encoded { kind, content_type, value })
    }

    pub fn collection(&self) -> Option<&Collection> {
        match self {
            Value::String(_) | Value::Counter(_) => None,
            Value::Collection(collection) => Some(collection),
        }
    }

    pub fn value_type(&self) -> Type {
        self.collection().map_or(Type::String, Collection::value_type)
    }

    /// Whether a key with this value does not exist. Unlike the other collections, a stream exists without elements.
    pub fn is_absent(&self) -> bool {
        self.value_type() != Type::Stream && self.collection().is_some_and(Collection::is_empty)
    }
}
