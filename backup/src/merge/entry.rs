//! Parses the fields of an entry that decide whether it is restored. The value is skipped.

use kvfleet_api::{backup::Tombstone, export::Text};
use serde::Deserialize;

use crate::clock;

pub(super) struct Entry {
    pub(super) key: String,
    pub(super) state: KeyState,
}

#[derive(Clone, Copy)]
pub(super) enum KeyState {
    Record(RecordHeader),
    Tombstone(Tombstone),
    Deleted,
}

#[derive(Clone, Copy)]
pub(super) struct RecordHeader {
    pub(super) revision: u64,
    /// The client timestamp.
    pub(super) timestamp_ms: Option<u64>,
    pub(super) expires_at_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Fields<'a> {
    key: String,
    revision: Option<u64>,
    #[serde(borrow)]
    timestamp: Option<Text<'a>>,
    #[serde(borrow)]
    expires_at: Option<Text<'a>>,
    tombstone: Option<Tombstone>,
    #[serde(default)]
    deleted: bool,
}

impl Entry {
    /// Returns `None` if the line is not a valid entry.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let fields: Fields<'_> = serde_json::from_slice(line).ok()?;
        let time = |field: Option<Text<'_>>| field.map_or(Some(None), |Text(text)| clock::parse(&text).map(Some));
        let state = match (fields.revision, fields.tombstone, fields.deleted) {
            (Some(revision), None, false) => KeyState::Record(RecordHeader {
                revision,
                timestamp_ms: time(fields.timestamp)?,
                expires_at_ms: time(fields.expires_at)?,
            }),
            (None, Some(tombstone), false) => KeyState::Tombstone(tombstone),
            (None, None, true) => KeyState::Deleted,
            _ => return None,
        };
        Some(Entry { key: fields.key, state })
    }
}
