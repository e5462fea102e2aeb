//! Encodes and loads the singleton rows of keyspace `meta`: the applied entry, counters, settings and join tokens.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvfleet_api::admin::SettingsStatus;

use super::keys;
use crate::{
    state::{
        codec::{
            DecodeError,
            fields::{self, Message},
            numbered::message,
        },
        level::Level,
    },
    storage::{self, Direction, KeyRange, Keyspace, Reader, StoreError},
};

/// The position of an entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

message!(EntryId { 1 = term, 2 = index });

pub(crate) fn load_level(reader: &dyn Reader, max_level: Level) -> Result<Level, StoreError> {
    let row = load_number(reader, keys::LEVEL)?.unwrap_or(Level::FIRST.0.into());
    let level = u32::try_from(row).map_err(|_| StoreError::damaged(Keyspace::Meta, "the level is too large"))?;
    max_level.ensure_supports(Level(level))
}

/// Rejects rows of another format. Returns `true` if the store is new.
pub(crate) fn check_format(reader: &dyn Reader) -> Result<bool, StoreError> {
    if storage::check_format(reader.get(Keyspace::Meta, keys::FORMAT)?.as_deref())? {
        return Ok(false);
    }
    let mut rows = reader.range(Keyspace::Meta, KeyRange::ALL, Direction::Ascending);
    match rows.next().transpose()? {
        None => Ok(true),
        Some(_) => Err(StoreError::damaged(Keyspace::Meta, "the format is missing")),
    }
}

pub fn encode_number(value: u64) -> Bytes {
    fields::encode(&(value,))
}

pub(crate) fn load_number(reader: &dyn Reader, key: &[u8]) -> Result<Option<u64>, StoreError> {
    Ok(load(reader, key, "a number")?.map(|(value,)| value))
}

pub(crate) fn decode_number(row: &Bytes) -> Result<u64, DecodeError> {
    fields::decode("a number", row).map(|(value,)| value)
}

/// Encodes one field per token: its number, then its member and expiry.
pub fn encode_tokens(tokens: &BTreeMap<u64, (u64, u64)>) -> Bytes {
    let list: Vec<_> = tokens.iter().map(|(token, holder)| (*token, *holder)).collect();
    fields::encode(&(list,))
}

pub fn encode_settings(status: &SettingsStatus) -> Bytes {
    fields::encode(status)
}

pub fn encode_applied(applied: EntryId) -> Bytes {
    fields::encode(&applied)
}

pub fn encode_membership(id: EntryId, membership: &Bytes) -> Bytes {
    fields::encode(&(id, membership.clone()))
}

/// Loads and decodes the row at `key`, if it exists. `what` names the row in errors.
pub(crate) fn load<M: Message>(reader: &dyn Reader, key: &[u8], what: &'static str) -> Result<Option<M>, StoreError> {
    let row = reader.get(Keyspace::Meta, key)?;
    row.map(|row| fields::decode(what, &row))
        .transpose()
        .map_err(|error| StoreError::damaged(Keyspace::Meta, error))
}
