//! A record as a source delivers it, its position there, and the reasons for leaving it out.

use std::{collections::BTreeMap, fmt};

use kvfleet_api::record::Kind;
use serde::Serialize;

/// Characters of a key that a message shows.
const SHOWN_KEY_LENGTH: usize = 120;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum OnConflict {
    Overwrite,
    Skip,
    Fail,
    /// The user has not agreed to overwrite. Unlike `Fail`, this skips stale records, and writes the other records of the batch.
    #[value(skip)]
    Stop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnInvalid {
    Stop,
    Skip,
}

/// A position in a source, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Line(u64),
    /// An element of a JSON document, or a key in the order of Redis's SCAN.
    Entry(u64),
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Position::Line(number) => write!(formatter, "line {number}"),
            Position::Entry(number) => write!(formatter, "entry {number}"),
        }
    }
}

/// The expiry that a source gives a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The source does not say, so the tenant's default applies.
    Unset,
    Never,
    /// A key of etcd without a lease. `--ttl` is meant for the leased keys, and applies only if the tenant requires a TTL.
    Unleased,
    /// The record expires in the source, at a time that the source does not give.
    Leased,
    /// Milliseconds from the write. 0 is no expiry.
    For(u64),
    /// Unix milliseconds.
    Until(u64),
}

/// The portion of its value that a record has. A large collection arrives as its parts, followed by its other fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    Whole,
    /// The part with this number, from 0.
    Part(u64),
    /// No value: this many parts precede it.
    AfterParts(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: String,
    pub value: Vec<u8>,
    pub extent: Extent,
    pub kind: Kind,
    pub content_type: Option<String>,
    pub meta: BTreeMap<String, String>,
    pub expiry: Expiry,
    /// RFC 3339.
    pub timestamp: Option<String>,
}

impl Record {
    pub fn new(key: String, kind: Kind, value: Vec<u8>, expiry: Expiry) -> Self {
        Record {
            key,
            value,
            extent: Extent::Whole,
            kind,
            content_type: None,
            meta: BTreeMap::new(),
            expiry,
            timestamp: None,
        }
    }

    /// Makes a string of UTF-8, and bytes of anything else.
    pub fn untyped(key: String, value: Vec<u8>, expiry: Expiry) -> Self {
        let kind = if str::from_utf8(&value).is_ok() {
            Kind::String
        } else {
            Kind::Bytes
        };
        Record::new(key, kind, value, expiry)
    }
}

/// An entry of a source that cannot be imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    pub key: Option<String>,
    /// The cause and the remedy.
    pub detail: String,
}

impl Invalid {
    pub fn new(key: &str, detail: impl fmt::Display) -> Self {
        Invalid {
            key: Some(shorten(key)),
            detail: detail.to_string(),
        }
    }

    pub fn without_key(detail: impl fmt::Display) -> Self {
        Invalid {
            key: None,
            detail: detail.to_string(),
        }
    }
}

/// Converts the key of a store whose keys are bytes.
pub fn text_key(key: Vec<u8>) -> Result<String, Invalid> {
    let invalid = |key: &[u8]| Invalid::new(&key.escape_ascii().to_string(), "the key is not UTF-8; rename it in the source");
    String::from_utf8(key).map_err(|error| invalid(error.as_bytes()))
}

fn shorten(key: &str) -> String {
    // Longer than any valid key, so that a listing identifies every record that could be imported later.
    key.chars().take(2 * kvfleet_api::tenant::bounds::KEY_LENGTH_MAX as usize).collect()
}

/// Why a valid record is not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Skip {
    Exists,
    Expired,
    Stale,
    Vanished,
    Repeated,
}

impl Skip {
    pub fn describe(self) -> &'static str {
        match self {
            Skip::Exists => "already in the tenant",
            Skip::Expired => "expired",
            Skip::Stale => "older than the tenant's last write or delete of the key",
            Skip::Vanished => "deleted or expired during the scan",
            Skip::Repeated => "returned again by the scan",
        }
    }
}

/// An entry of the source that is not written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Omission {
    pub position: Position,
    pub key: Option<String>,
    pub detail: String,
    /// `None` if the entry is refused.
    pub skip: Option<Skip>,
}

impl Omission {
    pub fn refused(position: Position, Invalid { key, detail }: Invalid) -> Self {
        Omission {
            position,
            key,
            detail,
            skip: None,
        }
    }

    pub fn skipped(position: Position, key: &str, skip: Skip) -> Self {
        Omission {
            skip: Some(skip),
            ..Omission::refused(position, Invalid::new(key, skip.describe()))
        }
    }
}

impl fmt::Display for Omission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.position)?;
        if let Some(key) = &self.key {
            let shown: String = key.chars().take(SHOWN_KEY_LENGTH).collect();
            let ellipsis = if shown.len() < key.len() { "..." } else { "" };
            write!(formatter, ", key \"{}\"{ellipsis}", crate::output::escape(&shown))?;
        }
        write!(formatter, ": {}", crate::output::escape(&self.detail))
    }
}
