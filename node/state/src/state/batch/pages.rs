//! Reads and writes the pages of collections. A page has no expiry and no usage, and its change event has only its key.

use std::{cell::Cell, collections::BTreeSet};

use bytes::Bytes;
use kvfleet_collections::{Error, Type};

use super::Batch;
use crate::{
    state::{
        change::ChangeKind,
        collection::{BorrowedCollection, read_page, with_collection},
        rows::{
            keys,
            pages::{PageWrite, Paged, page_key},
            record::{Header, Kind, StoredHeader, ValueLocation},
        },
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

impl Batch {
    /// Passes a paged list to `run`, and counts the pages that it reads. Writes nothing. A missing or malformed page is the inner error.
    pub(crate) fn with_paged_list<T>(
        &mut self,
        tenant: TenantId,
        paged: &Paged,
        run: impl FnOnce(BorrowedCollection<'_>) -> Result<T, Error>,
    ) -> Result<Result<T, Error>, StoreError> {
        let read_bytes = Cell::new(0);
        let read = |number| {
            let page = read_page(|keyspace, key| self.rows.get(keyspace, key), tenant, paged.id, number)?;
            read_bytes.set(read_bytes.get() + page.as_ref().map_or(0, |page| page.len() as u64));
            Ok(page)
        };
        let result = with_collection(Type::List, paged, &read, run);
        self.charge_read(read_bytes.get());
        result
    }

    /// Whether one of `pages` exists although `header` calls its number unused. A load can store pages and a header of different times.
    pub(crate) fn reuses_page(&mut self, tenant: TenantId, header: &Paged, pages: &[PageWrite]) -> Result<bool, StoreError> {
        for number in header.unused_among(pages) {
            if self.raw_record(tenant, &page_key(header.id, number))?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes or deletes pages. The collection has no page from the number `unused_from` on, if that is known.
    pub(crate) fn write_pages(
        &mut self,
        tenant: TenantId,
        id: u64,
        pages: Vec<PageWrite>,
        unused_from: Option<u64>,
    ) -> Result<(), StoreError> {
        let mut created = BTreeSet::new();
        for page in pages {
            if unused_from.is_some_and(|first| page.number >= first) && created.insert(page.number) {
                self.touch(1, 0);
                self.replace_page(tenant, id, &page_key(id, page.number), None, page.value);
            } else {
                self.write_page(tenant, id, page)?;
            }
        }
        Ok(())
    }

    /// Writes or deletes a page, with a revision of its own. Returns `false` if there was nothing to delete.
    pub(crate) fn write_page(&mut self, tenant: TenantId, id: u64, PageWrite { number, value }: PageWrite) -> Result<bool, StoreError> {
        let key = page_key(id, number);
        let old = self.raw_record(tenant, &key)?;
        Ok(self.replace_page(tenant, id, &key, old, value))
    }

    fn replace_page(&mut self, tenant: TenantId, id: u64, key: &str, old: Option<StoredHeader>, value: Option<Bytes>) -> bool {
        let kind = match (value, old) {
            (None, None) => return false,
            (None, Some(old)) => {
                self.next_revision();
                self.remove_rows(tenant, key, &old);
                ChangeKind::Delete
            }
            (Some(value), old) => {
                let header = self.page_header(id, &value);
                self.charge_written(value.len() as u64);
                self.store_page(tenant, key, old.as_ref(), &header, value);
                ChangeKind::Put
            }
        };
        // Increments find the changed pages in the history.
        self.changes.push(self.new_change(tenant, key, kind));
        true
    }

    fn page_header(&mut self, id: u64, value: &Bytes) -> Header {
        Header {
            kind: Kind::Json,
            content_type: None,
            metadata: Vec::new(),
            revision: self.next_revision(),
            create_revision: id,
            created_at_ms: self.tables.clock_ms,
            updated_at_ms: self.tables.clock_ms,
            expires_at_ms: None,
            value: ValueLocation::new(value),
            timestamp_ms: None,
        }
    }

    /// `value` is used only if the header does not include it.
    pub(super) fn store_page(&mut self, tenant: TenantId, key: &str, old: Option<&StoredHeader>, new: &Header, value: Bytes) {
        if new.is_separate() {
            self.touch(0, value.len() as u64);
            self.rows.put(Keyspace::Values, keys::record(tenant, key), value);
        } else {
            self.remove_value(tenant, key, old);
        }
        self.store_row(tenant, key, old, new);
    }
}
