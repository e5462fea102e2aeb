//! Parsers for the ids and counts in arguments.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::keyspace::Error;
use crate::number::parse_integer;
use crate::stream::StreamId;

pub(super) fn invalid_id() -> Error {
    Error::new("Invalid stream ID specified as stream command argument")
}

pub(super) fn parse_id(word: &[u8]) -> Result<StreamId, Error> {
    StreamId::parse(word, 0).ok_or_else(invalid_id)
}

pub(super) fn parse_distinct_ids(words: &[Bytes]) -> Result<BTreeSet<StreamId>, Error> {
    words.iter().map(|word| parse_id(word)).collect()
}

/// Also accepts `-` and `+`.
pub(super) fn parse_bound(word: &[u8], default_sequence: u64) -> Result<StreamId, Error> {
    match word {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => StreamId::parse(word, default_sequence).ok_or_else(invalid_id),
    }
}

/// Returns the first id within a range.
pub(super) fn parse_start(word: &[u8]) -> Result<StreamId, Error> {
    let Some(excluded) = word.strip_prefix(b"(") else {
        return parse_bound(word, 0);
    };
    parse_id(excluded)?
        .successor()
        .ok_or_else(|| Error::new("invalid start ID for the interval"))
}

/// Returns the last id within a range.
pub(super) fn parse_end(word: &[u8]) -> Result<StreamId, Error> {
    let Some(excluded) = word.strip_prefix(b"(") else {
        return parse_bound(word, u64::MAX);
    };
    let excluded = StreamId::parse(excluded, u64::MAX).ok_or_else(invalid_id)?;
    excluded.predecessor().ok_or_else(|| Error::new("invalid end ID for the interval"))
}

/// A negative count is 0.
pub(super) fn parse_count(word: &[u8]) -> Result<usize, Error> {
    Ok(parse_integer(word)?.try_into().unwrap_or(0))
}

pub(super) fn unlimited_if_zero(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}
