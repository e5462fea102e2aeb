//! The feature level of a group: which commands, rows and calls every member of it understands.
//!
//! It is part of the replicated state. A program says which levels it knows; the leader raises the group's level by a log entry when every
//! member knows the next one and nothing holds it. Until then a member's program can be taken back to the one before.

use std::fmt;

use bytes::Bytes;
use kvfleet_api::admin::LevelRange;
use prost::encoding::WireType;

use super::codec::{
    DecodeError,
    fields::{Field, Output},
};
use crate::storage::StoreError;

/// A feature level. Levels only rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u32);

impl Level {
    /// Of a group that was just formed.
    pub const FIRST: Level = Level(1);
    /// One entry of the log may hold many writes.
    pub const MULTI_WRITE: Level = Level(2);
    /// What the REST contract has beside putting and deleting records: counters, lists, changes of records that are there, transactions.
    pub const FULL_API: Level = Level(3);
    /// Members obey the shard that a token names, and forward to it: the cluster may have several shards.
    pub const SHARDS: Level = Level(kvfleet_api::admin::LEVEL_SHARDS);
    /// The newest that this program knows.
    pub const NEWEST: Level = Level::SHARDS;

    /// The one after this.
    pub fn next(self) -> Level {
        Level(self.0.saturating_add(1))
    }

    /// The level `found`, if a program that knows up to this one may go on with data of it.
    ///
    /// # Errors
    /// [`StoreError::NewerLevel`] when it is above this one.
    pub fn ensure_supports(self, found: Level) -> Result<Level, StoreError> {
        if found > self {
            return Err(StoreError::NewerLevel {
                found: found.0,
                supported: self.0,
            });
        }
        Ok(found)
    }
}

/// What a program, as it was started, knows of levels and asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelSupport {
    /// The newest level that it knows, or pretends to.
    pub highest: Level,
    /// Whether it asks the group not to raise its level.
    pub hold: bool,
}

impl LevelSupport {
    /// All that this program knows.
    pub const ALL: LevelSupport = LevelSupport {
        highest: Level::NEWEST,
        hold: false,
    };

    /// As the admin port tells it.
    pub fn range(self) -> LevelRange {
        LevelRange {
            lowest: Level::FIRST.0,
            highest: self.highest.0,
        }
    }
}

/// As a field: its number.
impl Field for Level {
    fn put(&self, number: u32, output: &mut Output) {
        self.0.put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        u32::take(wire, bytes).map(Level)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, formatter)
    }
}
