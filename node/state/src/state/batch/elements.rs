//! Reads and writes the element rows of lists.
//!
//! A list may have 100,000 elements, so the rows of a deleted list are removed later, in bounded steps. By then they are unreachable and no
//! longer count against the tenant's quota.

use super::Batch;
use crate::{
    state::{
        codec::fields,
        rows::{
            keys,
            list::{List, ListEdit, ListEditor},
            record::StoredHeader,
        },
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

impl Batch {
    /// Edits a list in memory. Call [`Batch::put_elements`] to write the result once all checks have passed.
    pub(crate) fn edit_list<T>(
        &mut self,
        tenant: TenantId,
        list: List,
        change: impl FnOnce(&mut ListEditor<'_>) -> Result<T, StoreError>,
    ) -> Result<(ListEdit, T), StoreError> {
        let revision = self.tables.revision + 1;
        let id = list.rows().map_or(revision, |rows| rows.id);
        let mut read = |index: u64| {
            let row = self.rows.get(Keyspace::Elements, &keys::elements(tenant, id, index))?;
            let row = row.ok_or_else(|| StoreError::damaged(Keyspace::Elements, "elements of a list are missing"))?;
            self.touch(1, 0);
            self.charge_read(row.len() as u64);
            Ok(row)
        };
        let mut edit = ListEditor::new(list, revision, &mut read);
        let result = change(&mut edit)?;
        Ok((edit.finish(), result))
    }

    /// Writes the modified element rows. The caller writes the header.
    pub(crate) fn put_elements(&mut self, tenant: TenantId, ListEdit { list, id, rows }: ListEdit) -> List {
        for (index, row) in rows {
            self.touch(1, row.as_ref().map_or(0, |row| row.len() as u64));
            self.rows.change(Keyspace::Elements, keys::elements(tenant, id, index), row);
        }
        list
    }

    /// Queues the element rows of a removed record for reaping.
    pub(super) fn remove_elements(&mut self, tenant: TenantId, old: Option<&StoredHeader>) {
        let Some(rows) = old.and_then(|old| old.long_list()).and_then(List::rows) else {
            return;
        };
        let clock_ms = self.tables.clock_ms;
        let range = fields::encode(&(rows.first, rows.end));
        self.rows
            .put(Keyspace::Elements, keys::deleted_list(clock_ms, tenant, rows.id), range);
        self.tables.deleted_lists_ms.get_or_insert(clock_ms);
    }

    /// Removes element rows of deleted lists, oldest deletion first, without reading them. Returns the number of rows removed.
    pub(crate) fn reap_elements(&mut self, limit: u32) -> Result<u32, StoreError> {
        let Some(from_ms) = self.tables.deleted_lists_ms else {
            return Ok(0);
        };
        let mut budget = u64::from(limit);
        let mut lists = Vec::new();
        let mut next_ms = None;
        for row in self.rows.range(Keyspace::Elements, keys::deleted_lists(from_ms)) {
            let (key, range) = row?;
            let (clock_ms, tenant, list) = keys::parse_deleted_list(&key)?;
            if budget == 0 {
                next_ms = Some(clock_ms);
                break;
            }
            let decoded = fields::decode("the row range of a list", &range);
            let (first, end): (u64, u64) = decoded.map_err(|error| StoreError::damaged(Keyspace::Elements, error))?;
            let stop = end.min(first.saturating_add(budget));
            budget -= stop.saturating_sub(first).max(1);
            lists.push((key, (tenant, list), (first, stop, end)));
        }
        let mut removed = 0;
        for (key, (tenant, list), (first, stop, end)) in lists {
            for index in first..stop {
                self.rows.delete(Keyspace::Elements, keys::elements(tenant, list, index));
                removed += 1;
            }
            let rest = (stop < end).then(|| fields::encode(&(stop, end)));
            if rest.is_some() {
                next_ms = Some(keys::parse_deleted_list(&key)?.0);
            }
            self.rows.change(Keyspace::Elements, key.to_vec(), rest);
        }
        self.touch(removed as usize, 0);
        self.tables.deleted_lists_ms = next_ms;
        Ok(removed)
    }
}
