//! Checks that a value with the media type of a collection is one that the Redis port can read.

use bytes::Bytes;
use kvfleet_api::{Code, export::parts::Shape};
use kvfleet_collections::{Type, collection::Collection};
use serde_json::value::RawValue;

use crate::{limits::scheduler, protocol::problem::Failure, state::Kind};

/// Bounds the memory of the check, because a decoded element is far larger than its JSON.
const MAX_DECODED_ELEMENTS: usize = 1_000;

/// Accepts any value that is not a hash, set, sorted set or stream. `value` must be valid for `kind`.
pub fn check_collection(kind: Kind, content_type: Option<&str>, value: &[u8]) -> Result<(), Failure> {
    let value_type = Type::of(kind, content_type);
    let expected = match value_type {
        Type::String | Type::List => return Ok(()),
        Type::Hash => r#"a hash is an object of strings, such as {"tea":"3"}"#,
        Type::Set => r#"a set is an array of strings, such as ["tea"]"#,
        Type::SortedSet => r#"a sorted set is an object of scores, such as {"tea":3}"#,
        Type::Stream => r#"a stream is an object such as {"entries":{"1-0":["field","value"]},"state":{}}"#,
    };

    let parts = Shape::of(kind.as_str(), content_type).and_then(|shape| shape.split(value, MAX_DECODED_ELEMENTS));
    if parts.is_some_and(|mut parts| parts.all(|part| decode(value_type, &part.into()).is_some())) {
        return Ok(());
    }
    let detail = format!("the value is not valid for the record's media type: {expected}");
    Err(Failure::new(Code::InvalidBody, detail).pointer(""))
}

/// Like [`Collection::decode`], but also checks the entries of a stream, which Redis commands parse only when they return them.
pub(super) fn decode(value_type: Type, json: &Bytes) -> Option<Collection> {
    scheduler::checkpoint();
    let collection = <Collection>::decode(value_type, json)?;
    let is_valid = value_type != Type::Stream
        || collection
            .elements
            .iter()
            .all(|entry| entry.is_ok_and(|entry| has_fields(entry.value_json())));
    is_valid.then_some(collection)
}

/// Whether the JSON of a stream's entry is an array of fields and their values.
fn has_fields(entry: &[u8]) -> bool {
    let words: Vec<&RawValue> = serde_json::from_slice(entry).unwrap_or_default();
    !words.is_empty() && words.len().is_multiple_of(2) && words.iter().all(|word| word.get().starts_with('"'))
}
