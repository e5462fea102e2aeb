//! The feature level of a group, which determines the commands, rows and RPCs that every member supports.
//!
//! The level is part of the replicated state. Each member reports the levels that it supports. The leader raises the level with a log entry
//! once every member supports the next one and nothing holds it back. Until then, a member can be rolled back to the previous release.
//!
//! A member serves only from [`Level::FLOOR`] (docs/internals/adr/0086). It opens data of any lower level, and replays its log.

use std::fmt;

use bytes::Bytes;
use kvfleet_api::admin::{FLOOR_RELEASE, LevelRange};
use prost::encoding::WireType;

use super::codec::{
    DecodeError, Outline,
    fields::{Field, Output},
};
use crate::storage::StoreError;

/// A feature level. A group's level never decreases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u32);

impl Level {
    /// The level at the start of every log.
    pub const FIRST: Level = Level(1);
    /// The lowest level at which this binary serves, and which it requires of its peers.
    pub const FLOOR: Level = Level(kvfleet_api::admin::LEVEL_FLOOR);
    /// The highest level that this binary supports.
    pub const NEWEST: Level = Level(11);
    /// The requests of a key with sequences share one idempotency record, and a range delete can have one.
    pub const SEQUENCES: Level = Level(11);
    /// The Redis port pages collections from a size at which the members of release 0.7.0 expect flat ones.
    pub const PAGING_BY_SIZE: Level = Level(11);
    /// A condition can test the create revision.
    pub(super) const FENCED_WRITES: Level = Level(11);
    /// The list bytes that one entry reads are bounded, so pops can share it.
    pub const SHARED_POPS: Level = Level(11);
    /// A rebuild skips the revisions that the lost group may have used.
    pub(super) const REBUILD_GAP: Level = Level(11);

    /// Tells the user how members of earlier releases reach the floor. The first way keeps the data of every group, also on a RAM disk.
    pub fn floor_remedy() -> String {
        format!(
            "run release {} on every member, restarting one at a time and beginning with those that are not ready. Remove holdLevel, \
             --hold-level and --max-level until the shard is at level {}. If the data directories survive a restart, you can instead stop \
             all members and start them with this release",
            FLOOR_RELEASE,
            Level::FLOOR
        )
    }

    pub fn next(self) -> Level {
        Level(self.0.saturating_add(1))
    }

    /// Returns `found` if a binary that supports levels up to `self` can use data of that level, and [`StoreError::NewerLevel`] otherwise.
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

/// The levels at which the result of a command changes. They stay below the floor, so that an old log replays to the same rows.
impl Level {
    /// The settings store their retention times and `long_poll_ms`.
    pub(super) const RETENTION_SETTINGS: Level = Level(3);
    /// A tenant has an audit trail.
    pub(super) const AUDIT_TRAIL: Level = Level(5);
    /// A change of only the metadata or expiry of a list needs quota for its elements, and not for their JSON.
    pub(super) const LIST_HEADER_QUOTA: Level = Level(7);
    /// A shard remembers every tenant that has moved away.
    pub(super) const FINISHED_MOVES: Level = Level(8);
    /// The loads of a standby's round change its stage only after the seal.
    pub(super) const QUEUED_ROUNDS: Level = Level(9);
    /// A write is refused if it would replace a page that the collection's header calls unused.
    pub(super) const CHECKED_PAGES: Level = Level(9);
    /// A sealed long write counts as records of its tenant, so a transfer that needs an empty tenant is refused.
    pub(super) const SEALED_RECORDS: Level = Level(10);
    /// The row of a long write has the size of its journal.
    pub(super) const JOURNAL_SIZE: Level = Level(10);
}

/// The feature level configuration that this process was started with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelSupport {
    /// The highest level to advertise, which may be lower than the binary supports.
    pub highest: Level,
    /// Whether this member prevents the group from raising its level.
    pub hold: bool,
}

impl LevelSupport {
    /// Every level that this binary supports, without a hold.
    pub const ALL: LevelSupport = LevelSupport {
        highest: Level::NEWEST,
        hold: false,
    };

    /// Returns the range that the admin API reports.
    pub fn range(self) -> LevelRange {
        LevelRange {
            lowest: Level::FLOOR.0,
            highest: self.highest.0,
        }
    }
}

impl Field for Level {
    fn put(&self, number: u32, output: &mut Output) {
        self.0.put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        u32::take(wire, bytes).map(Level)
    }

    fn outline(&self) -> Outline {
        self.0.outline()
    }
}

impl fmt::Display for Level {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, formatter)
    }
}
