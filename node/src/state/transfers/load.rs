//! Writes loaded records and tombstones under a staged storage id. The tenant's limits do not apply, and no change event is emitted.

use bytes::Bytes;

use super::{
    table::StagedTransfer,
    types::{LoadEntry, LoadedRow, TransferRefusal},
};
use crate::{
    state::{
        batch::Batch,
        entries::refusal::ApplyError,
        rows::{
            list::{List, ListEnd},
            record::{Header, ValueLocation},
            tombstone::Tombstone,
        },
        tenants::TenantId,
    },
    storage::StoreError,
};

pub(super) fn apply(batch: &mut Batch, storage_id: TenantId, entries: Vec<LoadEntry>) -> Result<(), ApplyError> {
    let staged = batch.tables.transfers.staged.get(&storage_id).cloned();
    let staged = staged.ok_or(TransferRefusal::NotStaged)?;
    let mut newest_revision = staged.newest_revision;
    for LoadEntry { key, row } in entries {
        if batch.raw_record(storage_id, &key)?.is_some() || batch.tombstone(storage_id, &key)?.is_some() {
            continue;
        }
        if let LoadedRow::Record { header, .. } | LoadedRow::List { header, .. } = &row {
            newest_revision = newest_revision.max(header.revision);
        }
        load_row(batch, storage_id, &key, row)?;
    }
    let staged = StagedTransfer {
        active_at_ms: batch.tables.clock_ms,
        newest_revision,
        ..staged
    };
    batch.set_staged(storage_id, Some(staged));
    Ok(())
}

fn load_row(batch: &mut Batch, storage_id: TenantId, key: &str, row: LoadedRow) -> Result<(), StoreError> {
    let now_ms = batch.tables.clock_ms;
    match row {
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
