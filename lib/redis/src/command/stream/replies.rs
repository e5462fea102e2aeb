//! The replies and errors that several stream commands share.

use std::borrow::Cow;

use crate::collection::Collection;
use crate::command::arguments::excerpt;
use crate::command::collection::read;
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;
use crate::stream::{StreamId, entry_id, entry_words};
use crate::tree::Item;
use crate::value::Type;

/// A read that the client can continue stops at this size. An error would stop a consumer without COUNT permanently.
pub(super) const BATCH_BYTES: usize = 8 << 20;
/// The number of pending entries that one write can change, if each has its own pages.
pub(super) const PENDING_STEP: usize = 2_000;
const MAX_QUOTED_NAME_BYTES: usize = 1_024;

pub(super) fn id_reply(id: StreamId) -> Reply {
    Reply::bulk(id.to_string())
}

pub(super) fn entry_reply(entry: &Item) -> Result<Reply, Error> {
    let words = entry_words(entry)?.into_iter().map(Reply::Bulk).collect();
    Ok(Reply::Array(vec![id_reply(entry_id(entry)?), Reply::Array(words)]))
}

pub(super) fn existing<'a>(db: &'a mut dyn Keyspace, key: &[u8]) -> Result<&'a Collection, Error> {
    db.info(key)?.ok_or_else(|| Error::new("no such key"))?;
    read(db, key, Type::Stream)
}

pub(super) fn no_key_or_group(key: &[u8], group: &[u8], context: &str) -> Error {
    Error::Reply(format!(
        "NOGROUP No such key '{}' or consumer group '{}'{context}",
        quoted(key),
        quoted(group)
    ))
}

pub(super) fn no_group(key: &[u8], group: &[u8]) -> Error {
    Error::Reply(format!(
        "NOGROUP No such consumer group '{}' for key name '{}'",
        quoted(group),
        quoted(key)
    ))
}

pub(super) fn quoted(name: &[u8]) -> Cow<'_, str> {
    excerpt(name, MAX_QUOTED_NAME_BYTES)
}
