//! Writes loaded records and tombstones under a staged storage id. The tenant's limits do not apply, and no change event is emitted.

use bytes::Bytes;
use kvfleet_api::moves::LOAD_WINDOW;

use super::{
    queue, stages,
    table::StagedTransfer,
    types::{LoadEntry, LoadedRow},
};
use crate::{
    state::{
        batch::Batch,
        entries::refusal::ApplyError,
        maintenance::WorkLimit,
        rows::{
            list::{List, ListEnd},
            pages::parse_page_key,
            record::{Header, ValueLocation},
            tombstone::Tombstone,
        },
        tenants::TenantId,
    },
    storage::StoreError,
};

pub(super) fn load(
    batch: &mut Batch,
    storage_id: TenantId,
    round: Option<u64>,
    number: Option<u64>,
    entries: Vec<LoadEntry>,
) -> Result<(), ApplyError> {
    let mut staged = stages::for_load(batch, storage_id, round)?;
    stages::count_load(&mut staged, number, LOAD_WINDOW)?;
    if let Some(standby) = &mut staged.standby {
        standby.entries += entries.len() as u64;
    }
    match staged
        .standby
        .as_mut()
        .and_then(|standby| queue::for_load(batch, storage_id, standby))
    {
        Some(queue) => queue::push(batch, queue, entries)?,
        None => write_entries(batch, storage_id, &mut staged, entries)?,
    }
    batch.set_staged(storage_id, Some(staged));
    Ok(())
}

/// Applies the oldest sealed load of each stage. The last load may exceed `limit`.
pub(super) fn apply_queued(batch: &mut Batch, stages: Vec<TenantId>, limit: WorkLimit) -> Result<(), StoreError> {
    let mut rows = 0;
    let mut bytes = 0;
    for storage_id in stages {
        if let Some(mut staged) = batch
            .tables
            .transfers
            .staged
            .get(&storage_id)
            .map(|staged| StagedTransfer::clone(staged))
            && let Some(queue) = staged.standby.as_mut().and_then(|standby| standby.queue.as_mut())
            && let Some(entries) = queue::pop(batch, queue)?
        {
            rows += entries.len();
            bytes += entries.iter().map(LoadEntry::cost).sum::<u64>();
            write_entries(batch, storage_id, &mut staged, entries)?;
            batch.set_staged(storage_id, Some(staged));
        }
        if rows >= limit.rows as usize || bytes >= limit.bytes {
            break;
        }
    }
    Ok(())
}

/// The entries of a move or a standby replace what their keys have. Those of a restore skip an existing key.
fn write_entries(batch: &mut Batch, storage_id: TenantId, staged: &mut StagedTransfer, entries: Vec<LoadEntry>) -> Result<(), StoreError> {
    let replaces = staged.incoming.is_some() || staged.standby.is_some();
    let keys = entries.iter().map(|entry| entry.key.as_str());
    let are_new = batch.tables.transfers.are_new(storage_id, keys.clone());
    batch.tables.transfers.add_loaded(storage_id, keys);
    for LoadEntry { key, row } in entries {
        if are_new {
            batch.touch(1, 0);
        } else if replaces {
            batch.unload(storage_id, &key)?;
        } else if batch.raw_record(storage_id, &key)?.is_some() || batch.tombstone(storage_id, &key)?.is_some() {
            continue;
        }
        if let LoadedRow::Record { header, .. } | LoadedRow::List { header, .. } = &row {
            staged.newest_revision = staged.newest_revision.max(header.revision);
            if let Some(incoming) = staged.incoming.as_mut()
                && parse_page_key(&key).is_some()
            {
                incoming.page_bytes += header.value_length();
            }
        }
        load_row(batch, storage_id, &key, row)?;
    }
    Ok(())
}

fn load_row(batch: &mut Batch, storage_id: TenantId, key: &str, row: LoadedRow) -> Result<(), StoreError> {
    let now_ms = batch.tables.clock_ms;
    match row {
        LoadedRow::Absent => {}
        // The sweep may have passed the record's expiry, and would never remove it. The effect is that of a sweep.
        LoadedRow::Record { header, .. } | LoadedRow::List { header, .. } if header.is_expired(now_ms) => {
            if let Some(timestamp_ms) = header.timestamp_ms {
                batch.put_tombstone(storage_id, key, None, timestamp_ms);
            }
        }
        LoadedRow::Record { header, separate } => batch.load_record(storage_id, key, &header, separate),
        LoadedRow::List { header, elements } => {
            let value = ValueLocation::List(put_list(batch, storage_id, &elements)?);
            batch.load_record(storage_id, key, &Header { value, ..header }, Bytes::new());
        }
        LoadedRow::Tombstone { timestamp_ms, since_ms } => {
            // The source's clock may be ahead, and no tombstone may be newer than the shard's clock.
            let since_ms = since_ms.min(now_ms);
            batch.load_tombstone(storage_id, key, &Tombstone { timestamp_ms, since_ms });
        }
    }
    Ok(())
}

/// Writes the element rows of a new list.
fn put_list(batch: &mut Batch, storage_id: TenantId, elements: &[String]) -> Result<List, StoreError> {
    let (edited, ()) = batch.edit_list(storage_id, List::default(), |editor| {
        elements.iter().try_for_each(|element| editor.push(ListEnd::Tail, element))
    })?;
    if edited.list.rows().is_some() {
        // The next revision has become the id of the list's rows, so no other list may get it.
        batch.next_revision();
    }
    Ok(batch.put_elements(storage_id, edited))
}
