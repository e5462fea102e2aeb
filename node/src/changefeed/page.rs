//! What a reader asks for, and what it gets: some changes, and from where to go on. Absent: where they come from.

use crate::state::{Change, ChangeBatch};

/// How much at a time. The first change comes whatever its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// Changes, at least 1.
    pub changes: usize,
    /// Bytes of keys, headers and values.
    pub bytes: u64,
}

/// Changes of a tenant, in the order of their revisions.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangePage {
    /// They may be none although there are more: then much of other tenants was passed.
    pub changes: Vec<Change>,
    /// What comes next lies after this revision.
    pub through: u64,
    /// Whether that was all there is at the moment.
    pub is_last: bool,
    bytes: u64,
}

impl ChangePage {
    /// An empty one after this revision.
    pub(super) fn after(revision: u64) -> Self {
        ChangePage {
            through: revision,
            ..ChangePage::default()
        }
    }

    /// Whether a change of so many bytes may still come.
    pub(super) fn fits(&self, limits: ReadLimits, bytes: u64) -> bool {
        self.changes.is_empty() || (self.changes.len() < limits.changes && self.bytes + bytes <= limits.bytes)
    }

    /// What another member has, as far as this one is: who may see later changes is not known here yet.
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

    pub(super) fn push(&mut self, change: Change) {
        self.bytes += change.bytes();
        self.through = change.revision;
        self.changes.push(change);
    }
}

/// What memory has.
#[derive(Debug, PartialEq, Eq)]
pub enum CacheRead {
    /// All there is after the revision, or a part of it.
    Page(ChangePage),
    /// Not everything after the revision: the files may have it.
    Behind,
    /// The member follows the group no longer.
    Closed,
}

/// The changes after a revision are not all kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// Those after this one are.
    pub oldest: u64,
}
