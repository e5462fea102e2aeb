//! Pages of changes, their size limits, and the outcomes of a read.

use crate::state::{Change, ChangeBatch};

/// The maximum size of a page. The first change is returned regardless of its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// Number of changes, at least 1.
    pub changes: usize,
    /// Bytes of keys, headers and values.
    pub bytes: u64,
}

/// A tenant's changes in revision order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangePage {
    /// May be empty even if more changes follow, when the read skipped many changes of other tenants.
    pub changes: Vec<Change>,
    /// The next page starts after this revision.
    pub through: u64,
    /// Whether the page reaches the current end of the feed.
    pub is_last: bool,
    bytes: u64,
}

impl ChangePage {
    /// Creates an empty page that starts after `revision`.
    pub(super) fn after(revision: u64) -> Self {
        ChangePage {
            through: revision,
            ..ChangePage::default()
        }
    }

    /// Checks whether another change of `bytes` fits.
    pub(super) fn fits(&self, limits: ReadLimits, bytes: u64) -> bool {
        self.changes.is_empty() || (self.changes.len() < limits.changes && self.bytes + bytes <= limits.bytes)
    }

    /// Builds a page from another member's changes, truncated to `end`, the last revision applied here. Access to later changes cannot be
    /// authorized yet.
    pub fn from_remote(changes: ChangeBatch, end: u64) -> Self {
        let ChangeBatch {
            after, changes: mut list, ..
        } = changes;
        list.truncate(list.partition_point(|change| change.revision <= end));
        ChangePage {
            through: after.min(end),
            bytes: list.iter().map(Change::bytes).sum(),
            changes: list,
            is_last: false,
        }
    }

    /// Makes `revision` the end of the feed, if the page reaches it.
    pub fn end_at(&mut self, revision: u64) {
        if self.through >= revision {
            self.changes.retain(|change| change.revision <= revision);
            self.through = revision;
            self.is_last = true;
        }
    }

    pub(super) fn push(&mut self, change: Change) {
        self.bytes += change.bytes();
        self.through = change.revision;
        self.changes.push(change);
    }
}

/// The result of a read from the in-memory cache.
#[derive(Debug, PartialEq, Eq)]
pub enum CacheRead {
    /// Some or all of the changes after the revision.
    Page(ChangePage),
    /// The cache does not reach back to the revision. The segment files may.
    Behind,
    /// The member no longer applies the group's log.
    Closed,
}

/// Some of the requested changes are no longer stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// History is complete after this revision.
    pub oldest: u64,
}
