//! The part of a view that `prefetch` uses. Records are named by their row keys.

use super::View;
use crate::{
    state::{
        rows::keys,
        tenants::TenantId,
        transfers::{LoadEntry, queue, table::LoadQueue},
    },
    storage::{Direction, Keyspace, StoreError, Warmth},
};

impl View {
    pub(crate) fn warmth(&self) -> Warmth {
        self.reader.warmth()
    }

    pub(crate) fn needs_prefetch(&self, row: &[u8]) -> bool {
        self.reader.needs_prefetch(row)
    }

    pub(crate) fn prefetch(&self, row: &[u8]) {
        self.reader.prefetch(row);
    }

    /// Reads the load that `ApplyQueued` would apply to a stage. Blocks.
    pub(crate) fn next_queued_load(&self, storage_id: TenantId) -> Result<Vec<LoadEntry>, StoreError> {
        let queue = self.tables.transfers.standby(storage_id).and_then(|standby| standby.queue);
        match queue.filter(LoadQueue::has_sealed_load) {
            Some(queue) => queue::decode(self.page(queue.storage_id, LoadQueue::COLLECTION, queue.first)?),
            None => Ok(Vec::new()),
        }
    }

    /// Iterates over the records that a sweep at `now_ms` would remove. Each step blocks.
    pub(crate) fn expired_rows(&self, now_ms: u64) -> impl Iterator<Item = Result<Vec<u8>, StoreError>> {
        let range = keys::ttl_until(self.tables.ttl_cursor.clone(), self.effective_time(now_ms));
        let rows = self.reader.range(Keyspace::Ttl, range, Direction::Ascending);
        rows.map(|row| keys::parse_ttl(&row?.0).map(|(_, tenant, key)| keys::record(tenant, key)))
    }
}
