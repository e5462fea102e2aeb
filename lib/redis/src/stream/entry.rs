//! The entries of a stream.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use serde_json::value::RawValue;

use super::id::StreamId;
use crate::collection::Collection;
use crate::keyspace::Error;
use crate::tree::{Item, damaged, quote, unquote};

/// Keeps the reply for one entry within the limit on replies.
pub const MAX_ENTRY_FIELDS: usize = 100_000;

/// `words` alternates between fields and values.
pub fn entry(id: StreamId, words: &[impl AsRef<[u8]>]) -> Item {
    let quoted: Vec<_> = words.iter().map(|word| quote(word.as_ref())).collect();
    Item::member(id.to_string().as_bytes(), &[b"[", quoted.join(&b',').as_slice(), b"]"].concat())
}

pub(crate) fn entry_id(entry: &Item) -> Result<StreamId, Error> {
    StreamId::parse(&entry.name()?, 0).ok_or_else(|| damaged("an entry has no valid id"))
}

pub(crate) fn entry_words(entry: &Item) -> Result<Vec<Bytes>, Error> {
    let words: Vec<&RawValue> = serde_json::from_slice(entry.value_json()).unwrap_or_default();
    let is_text = words.iter().all(|word| word.get().starts_with('"'));
    if !is_text || words.is_empty() || words.len() % 2 == 1 || words.len() > 2 * MAX_ENTRY_FIELDS {
        let id = entry_id(entry)?;
        return Err(damaged(format_args!(
            "entry {id} is not an array of strings with 1 to {MAX_ENTRY_FIELDS} fields and their values"
        )));
    }
    words
        .iter()
        .map(|word| Ok(unquote(word.get().as_bytes())?.into_owned().into()))
        .collect()
}

pub(crate) fn entry_ranks(stream: &Collection, ids: &RangeInclusive<StreamId>) -> Result<Range<usize>, Error> {
    Ok(stream.elements.rank(&ids.start().key())?..stream.elements.rank_after(&ids.end().key())?)
}

/// Returns 0-0 for an empty stream.
pub(crate) fn oldest_id(stream: &Collection) -> Result<StreamId, Error> {
    stream.elements.iter().next().map_or(Ok(StreamId::MIN), |entry| entry_id(&entry?))
}

/// Returns 0-0 for an empty stream.
pub(crate) fn newest_id(stream: &Collection) -> Result<StreamId, Error> {
    stream
        .elements
        .iter()
        .next_back()
        .map_or(Ok(StreamId::MIN), |entry| entry_id(&entry?))
}
