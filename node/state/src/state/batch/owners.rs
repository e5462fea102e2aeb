//! Counts the owners of paged collections, and marks those without one for reaping.
//!
//! The rows are updated at the end of a command. So a collection keeps its pages if one write moves it to another key, in whichever order.
//! After that write, no operation can adopt it: the leader may already have removed some of its pages.

use std::ops::Bound;

use super::{Batch, OwnerChange};
use crate::{
    state::{
        rows::{
            keys,
            meta::{decode_number, encode_number},
            pages::page_key,
            record::Header,
        },
        tenants::TenantId,
    },
    storage::{KeyRange, Keyspace, StoreError},
};

impl Batch {
    /// Records that the header `new` replaces `old`.
    pub(super) fn replace_owner(&mut self, tenant: TenantId, old: Option<&Header>, new: Option<&Header>) {
        let [old, new] = [old, new].map(|header| Some(header?.paged()?.id));
        if old != new {
            self.owner_changes.extend(old.map(|id| OwnerChange { tenant, id, added: -1 }));
            self.owner_changes.extend(new.map(|id| OwnerChange { tenant, id, added: 1 }));
        }
    }

    /// Records that a page was loaded or unloaded. Its owner may never follow.
    pub(super) fn page_loaded(&mut self, tenant: TenantId, id: u64) {
        self.owner_changes.push(OwnerChange { tenant, id, added: 0 });
    }

    /// Whether the collection may get another owner. It must have had one when the current command or long write began.
    pub(crate) fn may_adopt(&mut self, tenant: TenantId, id: u64) -> Result<bool, StoreError> {
        // A long write has a condition on the previous owner, and no page is reaped before its end.
        if self.tables.locked_since(tenant).is_some() {
            return Ok(true);
        }
        // A range delete of all keys also hides the pages from backups.
        let is_deleted = self.tables.ranges.hiding(tenant, &page_key(id, 0), id).is_some();
        Ok(!is_deleted && self.read_number(&keys::owners(tenant, id))?.is_some())
    }

    /// Writes the changes of the command that has just ended.
    pub(crate) fn settle_owners(&mut self) -> Result<(), StoreError> {
        let mut changes = std::mem::take(&mut self.owner_changes);
        changes.sort_unstable();
        for same in changes.chunk_by(|a, b| (a.tenant, a.id) == (b.tenant, b.id)) {
            let Some(&OwnerChange { tenant, id, .. }) = same.first() else {
                continue;
            };
            let row = keys::owners(tenant, id);
            let before = self.read_number(&row)?.unwrap_or(0);
            let after = before.saturating_add_signed(same.iter().map(|change| change.added).sum());
            if after != before {
                self.rows.change(Keyspace::Elements, row, (after > 0).then(|| encode_number(after)));
            }
            // A standby's stage is not reaped, so it would keep a row for every collection that its source has deleted.
            let is_unowned = after == 0 && (self.tables.transfers.standby(tenant).is_none() || self.has_pages(tenant, id)?);
            match (is_unowned, self.reap_cursor(tenant, id)?) {
                (true, None) => self.add_unowned(tenant, id),
                (false, Some(_)) => self.remove_unowned(tenant, id),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the page at which reaping resumes, or `None` if the collection has an owner or no longer exists.
    pub(crate) fn reap_cursor(&mut self, tenant: TenantId, id: u64) -> Result<Option<u64>, StoreError> {
        self.read_number(&keys::unowned(tenant, id))
    }

    pub(crate) fn set_reap_cursor(&mut self, tenant: TenantId, id: u64, page: u64) {
        self.rows.put(Keyspace::Elements, keys::unowned(tenant, id), encode_number(page));
    }

    fn has_pages(&mut self, tenant: TenantId, id: u64) -> Result<bool, StoreError> {
        let [start, end] = [0, u64::MAX].map(|page| Bound::Included(keys::record(tenant, &page_key(id, page))));
        self.touch(1, 0);
        Ok(self
            .rows
            .range(Keyspace::Records, KeyRange { start, end })
            .next()
            .transpose()?
            .is_some())
    }

    fn add_unowned(&mut self, tenant: TenantId, id: u64) {
        self.set_reap_cursor(tenant, id, 0);
        self.change_usage(tenant, |usage| {
            usage.unowned_from = if usage.unowned == 0 { id } else { usage.unowned_from.min(id) };
            usage.unowned += 1;
        });
    }

    /// The collection must have a reap cursor.
    pub(crate) fn remove_unowned(&mut self, tenant: TenantId, id: u64) {
        self.rows.delete(Keyspace::Elements, keys::unowned(tenant, id));
        self.change_usage(tenant, |usage| {
            usage.unowned_from = id;
            usage.unowned = usage.unowned.saturating_sub(1);
        });
    }

    fn read_number(&mut self, key: &[u8]) -> Result<Option<u64>, StoreError> {
        self.touch(1, 0);
        let number = self.rows.get(Keyspace::Elements, key)?.as_ref().map(decode_number).transpose();
        number.map_err(|error| StoreError::damaged(Keyspace::Elements, error))
    }
}
