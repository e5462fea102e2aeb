//! Redis values, and the records that store them.

use bytes::Bytes;
use kvfleet_api::record::Kind;

use crate::collection::Collection;
use kvfleet_collections::Error;
pub use kvfleet_collections::Type;

/// The buffer of a string that has grown in place exceeds its length by at most the length divided by this.
pub const SPARE_DIVISOR: usize = 8;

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
