//! Stores the queued loads of a standby's stage, and the slices of a long write. Each is a page under the queue's storage id, so digests,
//! snapshots and `Reap` cover it.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::{
        collection::read_page,
        rows::{
            pages::page_key,
            record::{Header, Kind, ValueLocation},
        },
        tenants::TenantId,
        transfers::table::LoadQueue,
    },
    storage::StoreError,
};

impl Batch {
    /// Replaces any load that an abandoned round has left under this number. Consumes no revision.
    pub(crate) fn put_queued(&mut self, queue: TenantId, number: u64, load: Bytes) -> Result<(), StoreError> {
        let key = page_key(LoadQueue::COLLECTION, number);
        let old = self.raw_record(queue, &key)?;
        let header = Header {
            kind: Kind::Bytes,
            content_type: None,
            metadata: Vec::new(),
            revision: 0,
            create_revision: 0,
            created_at_ms: self.tables.clock_ms,
            updated_at_ms: self.tables.clock_ms,
            expires_at_ms: None,
            value: ValueLocation::new(&load),
            timestamp_ms: None,
        };
        self.store_page(queue, &key, old.as_ref(), &header, load);
        Ok(())
    }

    /// Removes a load, and returns it.
    pub(crate) fn take_queued(&mut self, queue: TenantId, number: u64) -> Result<Option<Bytes>, StoreError> {
        let load = read_page(|keyspace, key| self.rows.get(keyspace, key), queue, LoadQueue::COLLECTION, number)?;
        let key = page_key(LoadQueue::COLLECTION, number);
        if let Some(old) = self.raw_record(queue, &key)? {
            self.remove_rows(queue, &key, &old);
        }
        Ok(load)
    }
}
