//! Reads paged collections. Every read of a page blocks.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_collections::{
    Error, Type,
    collection::Collection,
    tree::{PageSource, SharedSource},
};

use super::View;
use crate::{
    state::{
        collection::{read_page, unreadable, with_collection},
        rows::{pages::MAX_JOINED_BYTES, record::Header},
        tenants::TenantId,
    },
    storage::{Reader, StoreError},
};

struct StoredPages {
    reader: Arc<dyn Reader>,
    tenant: TenantId,
    id: u64,
}

impl PageSource for StoredPages {
    fn read(&self, number: u64) -> Result<Option<Bytes>, Error> {
        read_page(|keyspace, key| self.reader.get(keyspace, key), self.tenant, self.id, number).map_err(|error| {
            tracing::error!(%error, "cannot read a page of a collection");
            unreadable()
        })
    }
}

impl View {
    pub fn page(&self, tenant: TenantId, id: u64, number: u64) -> Result<Option<Bytes>, StoreError> {
        read_page(|keyspace, key| self.reader.get(keyspace, key), tenant, id, number)
    }

    /// Opens the paged collection that belongs to a header of this view. Like the view, it prevents old rows from being freed.
    pub fn collection(&self, tenant: TenantId, header: &Header) -> Result<Collection, Error> {
        let paged = header.paged().ok_or_else(Error::wrong_type)?;
        let source: SharedSource = Arc::new(StoredPages {
            reader: Arc::clone(&self.reader),
            tenant,
            id: paged.id,
        });
        Collection::open(Type::of(header.kind, header.content_type.as_deref()), paged.summary(), source)
    }

    /// Returns a paged collection as one JSON value, or `None` if it is too large or damaged.
    pub(super) fn join(&self, tenant: TenantId, header: &Header) -> Result<Option<Bytes>, StoreError> {
        let Some(paged) = header.paged().filter(|paged| paged.bytes <= MAX_JOINED_BYTES) else {
            return Ok(None);
        };
        let value_type = Type::of(header.kind, header.content_type.as_deref());
        let read = |number| self.page(tenant, paged.id, number);
        Ok(with_collection(value_type, paged, &read, |collection| collection.encode())?.ok())
    }
}
