//! Savepoints, which roll a batch back when a write is refused partway through.
//!
//! The batch keeps an undo log only while a savepoint is open. A rollback restores rows, counters, tables and events. It does not restore
//! the work counters: [`Batch::is_full`] still counts the rows that a refused operation read.

use super::{Batch, UndoEntry};
use crate::state::rows::usage::Usage;
use crate::state::tables::Tables;
use crate::state::tenants::TenantId;

/// A state of a batch to roll back to. Savepoints nest; rolling back to one discards those created after it.
#[must_use = "an unreleased savepoint keeps the batch logging every change"]
pub(crate) struct Savepoint {
    rows: usize,
    undo: usize,
    changes: usize,
    range_removals: usize,
    owner_changes: usize,
    /// Number of eviction candidates consumed.
    victims: usize,
    open: usize,
    /// Excludes tenant usage, which the undo log covers.
    tables: Tables,
}

impl Batch {
    /// Opens a savepoint. End it with [`Batch::roll_back`] or [`Batch::release`]; a dropped one costs memory until the batch ends.
    pub(crate) fn savepoint(&mut self) -> Savepoint {
        let open = self.savepoints.open;
        self.savepoints.open += 1;
        Savepoint {
            rows: self.rows.savepoint(),
            undo: self.savepoints.undo.len(),
            changes: self.changes.len(),
            range_removals: self.range_removals.len(),
            owner_changes: self.owner_changes.len(),
            victims: self.victims.next,
            open,
            tables: self.tables.without_usage(),
        }
    }

    /// Undoes all changes since the savepoint.
    pub(crate) fn roll_back(&mut self, savepoint: Savepoint) {
        self.rows.roll_back(savepoint.rows);
        self.changes.truncate(savepoint.changes);
        self.victims.next = savepoint.victims;
        self.owner_changes.truncate(savepoint.owner_changes);
        self.range_removals.truncate(savepoint.range_removals);
        while self.savepoints.undo.len() > savepoint.undo {
            match self.savepoints.undo.pop() {
                Some(UndoEntry::Usage(tenant, old)) => self.tables.usage.change(tenant, |usage| *usage = old),
                Some(UndoEntry::Dirty(tenant)) => {
                    self.dirty_usage.remove(&tenant);
                }
                None => break,
            }
        }
        self.tables.restore(savepoint.tables);
        self.close(savepoint.open);
    }

    /// Closes the savepoint and keeps the changes made since.
    pub(crate) fn release(&mut self, savepoint: Savepoint) {
        self.close(savepoint.open);
    }

    fn close(&mut self, open: usize) {
        self.savepoints.open = open;
        if open == 0 {
            self.savepoints.undo.clear();
            self.rows.clear_undo();
        }
    }

    /// Number of undo records for state other than rows.
    #[cfg(test)]
    pub(crate) fn undo_len(&self) -> usize {
        self.savepoints.undo.len()
    }

    /// Updates a tenant's usage counters and marks their row to be written with the batch. All changes to stored counters go through here.
    pub(super) fn change_usage(&mut self, tenant: TenantId, change: impl FnOnce(&mut Usage)) {
        if self.dirty_usage.insert(tenant) && self.savepoints.open > 0 {
            self.savepoints.undo.push(UndoEntry::Dirty(tenant));
        }
        self.save_usage(tenant);
        self.tables.usage.change(tenant, change);
    }

    /// Adds a tenant's usage to the undo log. Call before changing it.
    pub(super) fn save_usage(&mut self, tenant: TenantId) {
        if self.savepoints.open > 0 {
            let old = self.tables.usage.get(tenant);
            self.savepoints.undo.push(UndoEntry::Usage(tenant, old));
        }
    }
}
