//! The rows of keyspace `meta`, of which there is one each: how far the log is applied, numbers, settings, join tokens. In: values. Out:
//! their bytes, and values again. Absent: their keys (`keys`), and who keeps them in memory (`tables`).

use std::collections::BTreeMap;

use bytes::Bytes;
use kvfleet_api::admin::SettingsStatus;

use super::{
    codec::{
        DecodeError,
        fields::{self, Message},
        numbered::message,
    },
    keys,
    level::Level,
};
use crate::storage::{self, Direction, KeyRange, Keyspace, Reader, StoreError};

/// Where in the log something stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    /// The term of the entry's leader.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
}

message!(EntryId { 1 = term, 2 = index });

pub(super) fn load_level(reader: &dyn Reader, max_level: Level) -> Result<Level, StoreError> {
    let row = load_number(reader, keys::LEVEL)?.unwrap_or(Level::FIRST.0.into());
    let level = u32::try_from(row).map_err(|_| StoreError::damaged(Keyspace::Meta, "the level is too large"))?;
    max_level.ensure_supports(Level(level))
}

/// Refuses rows of another format; answers whether the store is new.
pub(super) fn check_format(reader: &dyn Reader) -> Result<bool, StoreError> {
    if storage::check_format(reader.get(Keyspace::Meta, keys::FORMAT)?.as_deref())? {
        return Ok(false);
    }
    let mut rows = reader.range(Keyspace::Meta, KeyRange::ALL, Direction::Ascending);
    match rows.next().transpose()? {
        None => Ok(true),
        Some(_) => Err(StoreError::damaged(Keyspace::Meta, "the format is missing")),
    }
}

pub(crate) fn encode_number(value: u64) -> Bytes {
    fields::encode(&(value,))
}

pub(super) fn load_number(reader: &dyn Reader, key: &[u8]) -> Result<Option<u64>, StoreError> {
    Ok(load(reader, key, "a number")?.map(|(value,)| value))
}

pub(super) fn decode_number(row: &Bytes) -> Result<u64, DecodeError> {
    fields::decode("a number", row).map(|(value,)| value)
}

/// One field per token: its number, and the pair of the member and the end.
pub(crate) fn encode_tokens(tokens: &BTreeMap<u64, (u64, u64)>) -> Bytes {
    let list: Vec<_> = tokens.iter().map(|(token, holder)| (*token, *holder)).collect();
    fields::encode(&(list,))
}

pub(crate) fn encode_settings(status: &SettingsStatus) -> Bytes {
    fields::encode(status)
}

pub(crate) fn encode_applied(applied: EntryId) -> Bytes {
    fields::encode(&applied)
}

pub(crate) fn encode_membership(id: EntryId, membership: &Bytes) -> Bytes {
    fields::encode(&(id, membership.clone()))
}

/// The row with this key, if there is one; an error names `what` it is.
pub(super) fn load<M: Message>(reader: &dyn Reader, key: &[u8], what: &'static str) -> Result<Option<M>, StoreError> {
    let row = reader.get(Keyspace::Meta, key)?;
    row.map(|row| fields::decode(what, &row))
        .transpose()
        .map_err(|error| StoreError::damaged(Keyspace::Meta, error))
}
