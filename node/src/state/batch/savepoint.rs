//! Savepoints: a draft as it was, to go back to when an operation of a list is refused half way.
//!
//! While a mark is open the draft notes what each change replaces; without one it notes nothing. In: the changes of a draft. Out: the draft
//! as it was at the mark: rows, counters, tables and events. Absent: what the work cost ([`Batch::is_full`] counts
//! rows that were read for an operation that was refused, because they were read).

use super::{Batch, UndoEntry};
use crate::state::tables::Tables;
use crate::state::tenants::TenantId;
use crate::state::usage::Usage;

/// A moment of a draft. Marks may lie inside each other; going back to one takes back those that were set after it.
#[must_use = "a mark that is not given back keeps the draft noting every change"]
pub(crate) struct Savepoint {
    rows: usize,
    undo: usize,
    changes: usize,
    /// How many of the records that may go were looked at.
    victims: usize,
    open: usize,
    /// Without what the tenants used: that is noted where it changes.
    tables: Tables,
}

impl Batch {
    /// Remembers this moment. It ends with [`Batch::roll_back`] or [`Batch::release`]; one that is dropped costs memory until the batch ends.
    pub(crate) fn savepoint(&mut self) -> Savepoint {
        let open = self.savepoints.open;
        self.savepoints.open += 1;
        Savepoint {
            rows: self.rows.savepoint(),
            undo: self.savepoints.undo.len(),
            changes: self.changes.len(),
            victims: self.victims.next,
            open,
            tables: self.tables.without_usage(),
        }
    }

    /// Goes back to the mark: nothing is left of what was done since.
    pub(crate) fn roll_back(&mut self, savepoint: Savepoint) {
        self.rows.roll_back(savepoint.rows);
        self.changes.truncate(savepoint.changes);
        self.victims.next = savepoint.victims;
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

    /// What was done since the mark stays.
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

    /// How much is noted beside rows.
    #[cfg(test)]
    pub(crate) fn undo_len(&self) -> usize {
        self.savepoints.undo.len()
    }

    /// Every change of a tenant's counters goes through here: their row is written with the batch.
    pub(super) fn change_usage(&mut self, tenant: TenantId, change: impl FnOnce(&mut Usage)) {
        if self.dirty_usage.insert(tenant) && self.savepoints.open > 0 {
            self.savepoints.undo.push(UndoEntry::Dirty(tenant));
        }
        self.save_usage(tenant);
        self.tables.usage.change(tenant, change);
    }

    /// What a tenant uses is about to change.
    pub(super) fn save_usage(&mut self, tenant: TenantId) {
        if self.savepoints.open > 0 {
            let old = self.tables.usage.get(tenant);
            self.savepoints.undo.push(UndoEntry::Usage(tenant, old));
        }
    }
}
