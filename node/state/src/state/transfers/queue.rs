//! Makes the rounds of a standby atomic. The loads of a round wait in a queue, and change the stage only after the round is sealed.
//!
//! A round can need many log entries, and the pages of a collection arrive apart from their owner. If its loads were applied at once, a
//! promotion after an interrupted round would serve a tree with both old and new pages.
//!
//! For example, round 20 has the loads 0 to 2 and is sealed. Load 0 is applied, and round 30 has sent one load:
//!
//! ```text
//! load    0   1   2   3
//!             ^first  ^sealed, and `end` is 4
//! ```
//!
//! A promotion applies the loads 1 and 2, and discards load 3. The tenant then equals the recovery point of round 20.

use bytes::Bytes;

use super::{
    table::{LoadQueue, Standby},
    types::LoadEntry,
};
use crate::{
    state::{
        batch::Batch,
        codec::{fields, numbered::message},
        level::Level,
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

#[derive(PartialEq)]
struct QueuedLoad {
    entries: Vec<LoadEntry>,
}

message!(QueuedLoad { 1 = entries });

/// Decodes a queued load. `None` means that its row is missing.
pub(crate) fn decode(stored: Option<Bytes>) -> Result<Vec<LoadEntry>, StoreError> {
    let stored = stored.ok_or_else(|| StoreError::damaged(Keyspace::Records, "a queued load is missing"))?;
    let load: QueuedLoad = fields::decode("a queued load", &stored).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
    Ok(load.entries)
}

/// Returns the queue for a load, or `None` if the load is applied at once. `standby` has the round of that load, and is not stored yet.
pub(super) fn for_load<'s>(batch: &mut Batch, storage_id: TenantId, standby: &'s mut Standby) -> Option<&'s mut LoadQueue> {
    // A late load of the sealed round only repeats what that round has.
    if standby.is_complete() {
        return None;
    }
    // A round that began below the feature level has already changed the stage, so a queue would not make it atomic.
    let was_complete = batch.tables.transfers.standby(storage_id).is_some_and(Standby::is_complete);
    if standby.queue.is_none() && was_complete && batch.tables.level >= Level::QUEUED_ROUNDS {
        standby.queue = Some(LoadQueue::new(batch.next_tenant_id()));
    }
    standby.queue.as_mut()
}

pub(super) fn push(batch: &mut Batch, queue: &mut LoadQueue, entries: Vec<LoadEntry>) -> Result<(), StoreError> {
    batch.put_queued(queue.storage_id, queue.end, fields::encode(&QueuedLoad { entries }))?;
    queue.end += 1;
    Ok(())
}

/// Removes the oldest load of a sealed round.
pub(super) fn pop(batch: &mut Batch, queue: &mut LoadQueue) -> Result<Option<Vec<LoadEntry>>, StoreError> {
    if !queue.has_sealed_load() {
        return Ok(None);
    }
    let stored = batch.take_queued(queue.storage_id, queue.first)?;
    queue.first += 1;
    decode(stored).map(Some)
}

/// Leaves the remaining loads of a stage that ends to `Reap`.
pub(super) fn discard(batch: &mut Batch, queue: Option<LoadQueue>) {
    if let Some(queue) = queue {
        batch.discard_rows(queue.storage_id);
    }
}
